name: Release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  archives:
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - name: Check that the tag matches server.Version
        run: grep -F "Version = \"${GITHUB_REF_NAME#v}\"" server/version.go
      - run: make test
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: v2.11.2
          args: release --clean
        env:
          GITHUB_TOKEN: ${{ github.token }}
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: rustup default 1.100
      - run: make release-sdks
      - run: gh release upload "$GITHUB_REF_NAME" dist/sdk/*
        env:
          GH_TOKEN: ${{ github.token }}

  images:
    needs: archives
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    strategy:
      matrix:
        include:
          - {target: firemq, latest: latest, suffix: ""}
          - {target: rabbitmq, latest: rabbitmq, suffix: -rabbitmq}
    steps:
      - uses: actions/checkout@v5
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          target: ${{ matrix.target }}
          platforms: linux/amd64,linux/arm64
          push: true
          tags: |
            ghcr.io/firemq/firemq:${{ github.ref_name }}${{ matrix.suffix }}
            ghcr.io/firemq/firemq:${{ matrix.latest }}

  chart:
    needs: images
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - run: gh release download "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --pattern firemq_chart.tgz
      - run: echo "$GH_TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      - run: helm push firemq_chart.tgz oci://ghcr.io/firemq/charts
