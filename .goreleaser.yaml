# "make release-broker" builds this into dist/. A version tag publishes it; see CONTRIBUTING.md.
version: 2
project_name: firemq

builds:
  - &build
    id: linux-amd64
    main: ./cmd/firemq
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    ldflags: ['-s -w -X main.commit={{ envOrDefault "RELEASE_COMMIT" .FullCommit }}']
    mod_timestamp: "{{ .CommitTimestamp }}"
    targets: [linux_amd64]
  - <<: *build
    id: other-platforms
    skip: '{{ isEnvSet "RELEASE_LINUX_AMD64_ONLY" }}'
    targets: [linux_arm64, darwin_amd64, darwin_arm64, windows_amd64, windows_arm64]

snapshot:
  version_template: '{{ .Env.RELEASE_VERSION }}-g{{ printf "%.7s" .Env.RELEASE_COMMIT }}'

# File names have no version, so that install.sh can download "latest" without an API call.
archives:
  - name_template: "firemq_{{ .Os }}_{{ .Arch }}"
    files: [LICENSE, README.md, CHANGELOG.md]
    format_overrides:
      - goos: windows
        formats: [zip]
  # A packaged chart is a plain archive, so a release does not need Helm.
  - id: chart
    meta: true
    name_template: firemq_chart
    formats: [tgz]
    wrap_in_directory: firemq
    files:
      - LICENSE
      - {src: deploy/helm/*.yaml, strip_parent: true}
      - {src: deploy/helm/values.schema.json, strip_parent: true}
      - {src: deploy/helm/templates/*, dst: templates, strip_parent: true}
      - {src: deploy/helm/files/listeners.yaml, dst: files, strip_parent: true}
      - {src: deploy/prometheus/alerts.yml, dst: files, strip_parent: true} # a link in the chart

nfpms:
  - file_name_template: "firemq_{{ .Os }}_{{ .Arch }}"
    formats: [deb]
    description: Message broker compatible with RabbitMQ clients
    homepage: https://github.com/firemq/firemq
    maintainer: FireMQ maintainers
    license: Apache-2.0
    section: net
    dependencies: [passwd]
    contents:
      - src: deploy/systemd/firemq.service
        dst: /usr/lib/systemd/system/firemq.service
      - src: deploy/debian/firemq.toml
        dst: /etc/firemq/firemq.toml
        type: config|noreplace
      - src: LICENSE
        dst: /usr/share/doc/firemq/copyright
    scripts:
      postinstall: deploy/debian/postinst
      preremove: deploy/debian/prerm

checksum:
  name_template: checksums.txt

changelog:
  disable: true
