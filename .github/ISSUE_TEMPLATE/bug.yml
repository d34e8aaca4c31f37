name: Bug report
description: A member or a tool fails, or is slower than it should be.
body:
  - type: markdown
    attributes:
      value: |
        If this is a vulnerability, do not describe it here; follow SECURITY.md instead.
        docs/errors.md explains many error messages. Logs and flags can contain key names and passwords, so review them before you paste them.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps that lead to it, if you know them.
    validations: {required: true}
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Paste the output of `etcd --version` from each member. Name the operating system, and how you installed Quorate.
      render: text
    validations: {required: true}
  - type: textarea
    id: configuration
    attributes:
      label: Configuration
      description: Paste the flags, the `ETCD_` variables, the configuration file or the chart's values.
      render: text
  - type: textarea
    id: doctor
    attributes:
      label: Output of `quorate doctor`
      render: text
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: Attach the logs of all members, starting a few minutes before the problem.
