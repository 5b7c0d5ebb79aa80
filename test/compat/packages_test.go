package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// These tests build each SDK's package, install it outside the checkout, and run the examples in
// the installed README.

func TestPackageWheel(t *testing.T) {
	t.Parallel()
	python, p := sdkPython(t), newProject(t)
	// This builds the sdist, and then the wheel from the sdist.
	p.run(python, "-m", "build", "--no-isolation", "--outdir", ".", inRepository("sdk/python"))
	p.run("tar", "-xf", p.find("*.tar.gz"))
	p.checkDocuments("firemq-*/LICENSE", "firemq-*/README.md")

	p.run(python, "-m", "venv", "--without-pip", "venv")
	p.run(python, "-m", "pip", "--python", "venv", "install", p.find("*-py3-none-any.whl"))
	const installed = "venv/lib/*/site-packages/firemq"
	p.find(installed + "/py.typed")
	p.checkDocuments(installed+"-*/licenses/LICENSE", installed+"-*/METADATA")
	isolated := p.find("venv/bin/python")
	p.runExamples(installed+"-*/METADATA", "python", 2, "main.py", isolated, "-I", "-W", "error", "main.py")
	p.run(isolated, "-c", "import firemq, importlib.metadata as m; assert firemq.__version__ == m.version('firemq')")
}

func TestPackageNPM(t *testing.T) {
	t.Parallel()
	modules := filepath.Dir(brokertest.Need(t, "sdk", "ts", "node_modules", ".installed"))
	// Packing rebuilds dist, which other tests are using, so it runs in a copy.
	source, p := newProject(t), newProject(t)
	for _, name := range []string{"package.json", "tsconfig.json", "README.md", "LICENSE", "src"} {
		source.copyFromRepository("sdk/ts/" + name)
	}
	source.check(os.Symlink(modules, filepath.Join(source.dir, "node_modules")))
	source.run("npm", "pack")

	p.write("package.json", "{}")
	p.run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", source.find("*.tgz"))
	const installed = "node_modules/firemq-client/"
	p.find(installed + "dist/src/node.d.ts")
	p.checkDocuments(installed+"LICENSE", installed+"README.md")
	if !strings.Contains(p.read(installed+"package.json"), `"ws": "^`) {
		t.Error("the package must accept a range of ws versions")
	}
	p.runExamples(installed+"README.md", "js", 1, "main.mjs", "node", "main.mjs")
}

func TestPackageCrate(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, ".cache", "cargo", ".sdk")
	p := newProject(t)
	p.run("cargo", "package", "--no-verify", "--allow-dirty", "--offline", "--target-dir", ".",
		"--manifest-path", inRepository("sdk/rust/Cargo.toml"))
	// With the archive's fixed timestamps, Cargo would reuse the build of an earlier run.
	p.run("tar", "-xmf", p.find("package/*.crate"))
	p.check(os.Rename(p.find("firemq-client-*"), filepath.Join(p.dir, "unpacked")))
	p.checkDocuments("unpacked/LICENSE", "unpacked/README.md")

	// The SDK's lock file, profile and features let Cargo reuse the compiled dependencies.
	p.copyFromRepository("sdk/rust/Cargo.lock")
	p.write("Cargo.toml", `package = { name = "firemq-readme", edition = "2024", rust-version = "1.100" }
bin = [{ name = "firemq-readme", path = "main.rs" }]
profile.dev.debug = 0
lints.cargo.unused_dependencies = "allow" # cc is listed only for its features
[workspace]
[dependencies]
firemq-client = { path = "unpacked" }
tokio = { version = "1", features = ["macros", "rt-multi-thread", "signal"] }
[build-dependencies] # the workspace's features, so that nothing is compiled twice
cc = { version = "1", features = ["parallel"] }
`)
	target := "--target-dir=" + cargoTarget()
	p.runExamples("unpacked/README.md", "rust", 1, "main.rs", "cargo", "run", "--quiet", "--offline", target)
	// These are the packaged tests that read files.
	out := p.run("cargo", "test", "--offline", target, "--workspace", "--lib", "--", "wire::", "transport::")
	if !strings.Contains(out, "test wire::tests::") {
		t.Errorf("the packaged tests did not run:\n%s", out)
	}
}

func inRepository(path string) string { return filepath.Join(brokertest.Root(), path) }

// project is a directory outside the checkout. Its methods fail the test on any error.
type project struct {
	*testing.T
	dir string
	env []string
}

func newProject(t *testing.T) project {
	// npm keeps a compile cache in TMPDIR.
	return project{t, t.TempDir(), append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "TMPDIR="+t.TempDir())}
}

func (p project) check(err error) {
	if p.Helper(); err != nil {
		p.Fatal(err)
	}
}

func (p project) run(command ...string) string {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), suiteLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = p.dir, p.env, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// find returns the only file that matches a glob pattern.
func (p project) find(pattern string) string {
	p.Helper()
	files, err := filepath.Glob(filepath.Join(p.dir, pattern))
	if p.check(err); len(files) != 1 {
		p.Fatalf("%s matches %q, want one file", pattern, files)
	}
	return files[0]
}

func (p project) read(pattern string) string {
	p.Helper()
	text, err := os.ReadFile(p.find(pattern))
	p.check(err)
	return string(text)
}

func (p project) write(name, text string) {
	p.Helper()
	p.check(os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600))
}

func (p project) copyFromRepository(path string) {
	p.Helper()
	p.run("cp", "-R", inRepository(path), ".")
}

func (p project) checkDocuments(license, readme string) {
	p.Helper()
	p.run("cmp", p.find(license), inRepository("LICENSE"))
	if strings.Contains(p.read(readme), "](..") {
		p.Errorf("%s links to a file outside the package", readme)
	}
}

// runExamples writes each program of a page to file, runs the command against a new broker, and
// compares stdout and stderr with the text block that follows the program.
func (p project) runExamples(page, language string, count int, file string, command ...string) {
	p.Helper()
	pattern := regexp.MustCompile("(?s)```" + language + "\n(.*?)```\n\n```text\n(.*?)```")
	examples := pattern.FindAllStringSubmatch(p.read(page), -1)
	if len(examples) != count {
		p.Fatalf("%s has %d examples with output, want %d", page, len(examples), count)
	}
	broker := brokertest.Start(p.T, brokertest.Options{Data: p.TempDir()})
	p.env = append(p.env, "FIREMQ_URL="+broker.FireURL)
	for i, example := range examples {
		p.write(file, example[1])
		if out := p.run(command...); out != example[2] {
			p.Errorf("example %d of %s printed\n%s\nwant\n%s", i+1, page, out, example[2])
		}
	}
}
