# The Ruby SDK. Its tests load the library that sdk/c/sdk.mk builds.
.PHONY: ruby ruby-deps ruby-lint ruby-lint-deps ruby-clean bench-ruby

more-sdks-deps examples-deps: ruby-deps
lint-deps: ruby-lint-deps
lint: ruby-lint
clean: ruby-clean

# $(call ruby-library,NAME) installs Debian's package of a library unless Ruby can load it.
ruby-library = ruby -e 'require "$(1)"' 2>/dev/null || $(call debian,ruby-$(1),ruby-$(1))

ruby:
	@$(call debian,ruby,ruby)

ruby-deps: ruby .cache/c/.installed
	@$(call ruby-library,ffi)

ruby-lint-deps: ruby
	@$(call debian,rubocop,rubocop)

# Debian names the rbs program after the Ruby version, so RubyGems locates it.
ruby-lint: ruby-lint-deps
	rubocop --cache false --format quiet --config sdk/ruby/.rubocop.yml sdk/ruby examples/ruby
	ruby -e 'load Gem.activate_bin_path("rbs", "rbs")' -- -I sdk/ruby/sig validate --silent

# The rate relative to Bunny, and the memory over 1,000,000 messages.
## Benchmark: The Ruby SDK's rate relative to Bunny's (target 1), and its memory
bench-ruby: ruby-deps .cache/c-release/.installed test-binary
	@$(call ruby-library,bunny)
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./conformance -run='^$$' -bench='^BenchmarkRuby$$' -benchtime=1x

ruby-clean:
	rm -rf sdk/ruby/native sdk/ruby/*.gem
