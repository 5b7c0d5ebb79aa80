name: Set up FireMQ
description: Install FireMQ and run a broker on the default ports for the rest of the job
inputs:
  version:
    description: Release tag, or latest
    default: latest
  args:
    description: Broker flags, separated by spaces
    default: ""
runs:
  using: composite
  steps:
    - shell: bash
      env:
        INPUT_VERSION: ${{ inputs.version }}
        INPUT_ARGS: ${{ inputs.args }}
      run: bash "$GITHUB_ACTION_PATH/start.sh"
