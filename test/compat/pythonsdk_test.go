package compat

import (
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// sdkPython returns an interpreter that imports firemq from the checkout.
func sdkPython(t *testing.T) string {
	t.Helper()
	venv := filepath.Dir(brokertest.Need(t, ".cache", "python-sdk", ".installed"))
	return filepath.Join(venv, "bin", "python")
}

func TestPythonSDK(t *testing.T) {
	t.Parallel()
	report := filepath.Join(t.TempDir(), "report.xml")
	env := []string{"FIREMQ_BIN=" + brokertest.Binary(t)}
	out, err := runEnv(t, suiteLimit, env, "sdk/python", sdkPython(t),
		"-m", "pytest", "-q", "--tb=short", "-o", "junit_family=xunit1", "--junitxml="+report)
	results(t, readJUnit(t, report), out, err)
}

func TestPythonPage(t *testing.T) {
	t.Parallel()
	python, p := sdkPython(t), newProject(t)
	p.copyFromRepository("docs/sdk-python.md")
	p.runExamples("sdk-python.md", "python", 4, "main.py", python, "-W", "error", "main.py")
}
