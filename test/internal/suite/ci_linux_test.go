package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/firemq/firemq/internal/must"
)

// Each job of this Makefile prints its name. Variables make one fail, edit a file or kill the run.
// The kill can end the run's tee before that has forwarded the name, so the job first reports it on
// descriptor 3, which bypasses tee.
const fakeJobs = `
Makefile: ;
%-deps: ;
%:
	@echo "ran $@"
	@test $@ != "$$EDIT" || touch edited
	@test $@ != "$$KILL" || { echo "killed in $@" >&3; kill -KILL 0; }
	@test $@ != "$$FAIL"
`

func TestCIKeepsResultsByTree(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs Git")
	}
	root := t.TempDir()
	must.Succeed(t, os.CopyFS(root, fstest.MapFS{
		".ci/run":    {Data: must.Get(os.ReadFile(filepath.Join(repository, ".ci/run")))(t), Mode: 0o755},
		".gitignore": {Data: []byte(".cache\n")},
		"Makefile":   {Data: []byte(fakeJobs)},
	}))
	for _, step := range []struct {
		command       string
		succeeds      bool
		prints, omits string
	}{
		{"git init && git add . && git -c user.name=test -c user.email=test@example.com commit -m first", true, "", "fatal"},
		{"FAIL=test-race KILL=test-clock .ci/run all 3>&1", false, "killed in test-clock", "ran test-root"},
		{".ci/run status", false, "jobs\nrace\nclock\nroot\n", "system"},
		{".ci/run all", true, "ran test-race", "ran test-system"},
		{".ci/run status", true, "yet to pass 0 of", "race"},
		{".ci/run", true, "ran test-race", "ran test-clock"},
		{"EDIT=test-root .ci/run root", true, "files have changed", "FAILED"},
		{".ci/run status", false, "jobs\ntest\nsystem\n", "ran "},
		{"rm edited && .ci/run status", false, "jobs\nroot\n", "system"},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", step.command)
		cmd.Dir = root
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // limits the kill to this command
		out, err := cmd.CombinedOutput()
		if (err == nil) != step.succeeds || !strings.Contains(string(out), step.prints) || strings.Contains(string(out), step.omits) {
			t.Fatalf("%+v: %v\n%s", step, err, out)
		}
	}
}
