analyzer:
  language:
    strict-casts: true
    strict-inference: true
    strict-raw-types: true

formatter:
  page_width: 100

linter:
  rules:
    - always_declare_return_types
    - annotate_overrides
    - avoid_dynamic_calls
    - await_only_futures
    - camel_case_types
    - cancel_subscriptions
    - comment_references
    - curly_braces_in_flow_control_structures
    - directives_ordering
    - empty_catches
    - library_private_types_in_public_api
    - only_throw_errors
    - prefer_final_fields
    - prefer_final_locals
    - prefer_single_quotes
    - type_annotate_public_apis
    - unawaited_futures
    - unnecessary_lambdas
    - unrelated_type_equality_checks
