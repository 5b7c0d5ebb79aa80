// Vet runs the checks of "go vet" without compiling anything. "go vet" compiles every dependency,
// which takes several times as long for a platform that is not in the build cache.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
