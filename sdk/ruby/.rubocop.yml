AllCops:
  TargetRubyVersion: 3.1
  NewCops: enable
  SuggestExtensions: false

Layout/LineLength:
  Max: 110

# Options are keyword arguments, and conversions are flat case statements.
Metrics:
  Enabled: false

Naming/BlockForwarding:
  Enabled: false # Ruby 3.1 cannot forward an anonymous block from a method with keywords
