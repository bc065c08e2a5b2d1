name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write # to attach the tarball to the release
      id-token: write # for trusted publishing and provenance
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
      - name: Check that the manifests and the README are those of this release
        run: npx --yes deno@2.9.9 task release --check "${GITHUB_REF_NAME#v}"
      - run: bash .ci/run
        env:
          TIKV_REQUIRE: go,cc,git,nginx,rclone,elle
      - name: Build the npm tarball
        run: npx --yes deno@2.9.9 task pack --out package --repository "git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
      - name: Publish to JSR
        run: npx --yes deno@2.9.9 publish
      - name: Create the GitHub release
        run: |
          gh release view "$GITHUB_REF_NAME" ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md"
          gh release upload "$GITHUB_REF_NAME" package/*.tgz --clobber
        env:
          GH_TOKEN: ${{ github.token }}
      # Last, because npm rejects a repeated version. After an earlier failure, the job can be rerun.
      - name: Publish to npm
        run: npx --yes npm@12.2.3 publish ./package/*.tgz --provenance --access public
