name: Bug
description: Ashlar does not behave as documented
labels: [bug]
body:
  - type: textarea
    attributes:
      label: What did you do?
      description: The commands that you ran, in order, or other steps to reproduce the problem.
    validations: {required: true}
  - type: textarea
    attributes:
      label: What did you expect?
    validations: {required: true}
  - type: textarea
    attributes:
      label: What happened instead?
    validations: {required: true}
  - type: textarea
    attributes:
      label: Version and environment
      description: "The output of `ashlar version -json` and `uname -a`, and the number of nodes."
    validations: {required: true}
  - type: textarea
    attributes:
      label: Status and logs
      description: "The output of `ashlar status`, and the nodes' logs from around that time (`journalctl -u ashlar`)."
