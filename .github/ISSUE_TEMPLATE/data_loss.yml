name: Data loss
description: Acknowledged data is missing, stale or corrupted
labels: [data loss]
body:
  - type: markdown
    attributes:
      value: Please stop writing, keep the data directories and disks as they are, and save a copy of the logs first.
  - type: textarea
    attributes:
      label: What is lost or wrong, and how do you know?
      description: The paths and offsets, the data that was written, and when close or fsync succeeded.
    validations: {required: true}
  - type: textarea
    attributes:
      label: What failed before, and when?
      description: List failures of nodes, disks, the network or power in order, with times.
    validations: {required: true}
  - type: textarea
    attributes:
      label: Where is the data?
      description: "`ashlar fs info VOLUME:/path -json` and `ashlar status --groups -json` (epochs and members)."
    validations: {required: true}
  - type: textarea
    attributes:
      label: Logs
      description: The logs of every node and of the mount, starting before the failure. If a test found the loss, give its seed.
    validations: {required: true}
  - type: input
    attributes:
      label: Version
    validations: {required: true}
