name: Difference from Go etcd
description: A client, a script or a runbook works with Go etcd, but not with Quorate.
body:
  - type: markdown
    attributes:
      value: docs/differences.md lists the intended differences. Any other one is a bug.
  - type: textarea
    id: steps
    attributes:
      label: Steps
      description: Give the commands or requests, and the server's flags. Name the client library and its version.
    validations: {required: true}
  - type: textarea
    id: go
    attributes:
      label: Result with Go etcd
      description: Begin with the output of its `etcd --version`.
      render: text
    validations: {required: true}
  - type: textarea
    id: quorate
    attributes:
      label: Result with Quorate
      description: Begin with the output of its `etcd --version`.
      render: text
    validations: {required: true}
