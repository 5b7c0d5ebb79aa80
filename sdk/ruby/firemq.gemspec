# frozen_string_literal: true

require_relative 'lib/firemq/version'

Gem::Specification.new do |spec|
  spec.name = 'firemq'
  spec.version = FireMQ::VERSION
  spec.summary = 'The client for FireMQ, a message broker'
  spec.authors = ['The FireMQ authors']
  spec.license = 'Apache-2.0'
  spec.homepage = 'https://github.com/firemq/firemq'
  spec.required_ruby_version = '>= 3.1'
  spec.metadata['rubygems_mfa_required'] = 'true'

  # Without a bundled library, the gem loads FIREMQ_LIBRARY or the system's libfiremq.
  library = Dir['native/lib/libfiremq.{so,dylib}', base: __dir__]
  spec.platform = Gem::Platform::CURRENT unless library.empty?
  spec.files = Dir['lib/**/*.rb', 'sig/*.rbs', 'LICENSE', 'README.md', base: __dir__] + library
  spec.add_dependency 'ffi', '~> 1.15'
end
