# Messages of other programs' protocols, with only the fields that Slipway uses. They are not part of its API.
version: v2
lint:
  use: [BASIC]
