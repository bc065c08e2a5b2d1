name: Set up tiup
description: Installs Node and tiup, which `deno task cluster` uses to download TiKV and PD.
runs:
  using: composite
  steps:
    - uses: actions/setup-node@49933ea5288caeca8642d1e84afbd3f7d6820020 # v4.4.0
      with:
        node-version: 26
    - shell: bash
      run: |
        curl --proto '=https' --tlsv1.2 -sSf https://tiup-mirrors.pingcap.com/install.sh | sh
        echo "$HOME/.tiup/bin" >> "$GITHUB_PATH"
