name: Feature
description: Request a new capability
labels: [feature]
body:
  - type: textarea
    attributes:
      label: What do you want to do?
      description: Describe your task rather than the feature.
    validations: {required: true}
  - type: textarea
    attributes:
      label: What do you do today?
      description: With Ashlar or with another system.
