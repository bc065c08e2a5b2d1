name: nightly
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  cluster:
    # The contract suite on the latest TiKV and PD, in every API version and runtime.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        api-version: [v1, v1ttl, v2]
        mode: [raw, txn]
        exclude:
          # API V1 with TTL does not support transactions.
          - api-version: v1ttl
            mode: txn
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-tiup
      - run: npx --yes deno@2.9.9 task cluster smoke --api-version ${{ matrix.api-version }} --mode ${{ matrix.mode }}
  tikv:
    # The long version of what pull requests run on the LTS release, on the nightly build.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-tiup
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: npx --yes deno@2.9.9 task cluster test --long
      - run: npx --yes deno@2.9.9 task cluster upgrade --from v8.5.7
  gate:
    # The gate without sharding between the runtimes.
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/setup-node@49933ea5288caeca8642d1e84afbd3f7d6820020 # v4.4.0
        with:
          node-version: 26
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: bash .ci/run
        env:
          TIKV_MATRIX: full
          TIKV_REQUIRE: go,cc,git,nginx,rclone,elle
  simulate:
    # Seeds 301 to 2001, then new ones each night. The log names a failing seed.
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/setup-node@49933ea5288caeca8642d1e84afbd3f7d6820020 # v4.4.0
        with:
          node-version: 26
      - name: Simulate
        run: |
          npx --yes deno@2.9.9 task simulate --seed 301 --seeds 1701
          npx --yes deno@2.9.9 task simulate --seed "$((GITHUB_RUN_NUMBER * 100000))" --hours 2
