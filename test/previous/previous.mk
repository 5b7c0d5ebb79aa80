# Rules for test/previous.

# The releases to compare with. Each has a row in releases.go. PREVIOUS=COMMIT selects one.
COMPARED = $(if $(filter command line,$(origin PREVIOUS)),$(PREVIOUS),8bd73288 c33d6978)
# A commit to test instead of the working tree.
CANDIDATE =
# Selects a part: Programs, Scripts, Rollback, OwnTests, or some packages as in OwnTests/(crash|compat-go).
COMPARE =

.PHONY: test-previous previous-deps

## Check: The tests of earlier releases on the new binary, random programs on both binaries, and rollbacks
test-previous: previous-deps $(GO_WORK) $(if $(CANDIDATE),.cache/bin/firemq-$(CANDIDATE),test-binary)
	$(if $(filter-out Programs Scripts Rollback OwnTests OwnTests/%,$(COMPARE)),$(error COMPARE must be Programs, Scripts, Rollback or OwnTests[/PACKAGES]))
	status=0; for release in $(COMPARED); do \
		$(WORKSPACE) FIREMQ_BIN=$(TEST_BIN)$(CANDIDATE:%=-%) FIREMQ_PREVIOUS=$$release FIREMQ_PREVIOUS_BIN=$(TEST_BIN)-$$release \
			go test -C test -v -count=1 -vet=off -p=1 -parallel=3 -timeout=90m -run='^TestPrevious$(COMPARE)' ./previous ./oracle ./cluster || status=1; \
	done; exit $$status
previous-deps: $(COMPARED:%=.cache/bin/firemq-%) $(COMPARED:%=.cache/previous/%/tests.txt)

# The source of a release, and the list of its tests. Without the main package, a test that ignores
# FIREMQ_BIN fails instead of building the old broker.
.cache/previous/%/tests.txt:
	rm -rf $(@D) && mkdir -p $(@D)
	git archive --output=$(@D)/source.tar $*
	cd $(@D) && tar -xf source.tar && rm source.tar
	cd $(@D) && export GOWORK=$$PWD/go.work && go work init . test && go run ./test/internal/suite -list > tests.txt
	rm $(@D)/cmd/firemq/*.go
