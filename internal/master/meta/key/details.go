package key

import "github.com/ashlarfs/ashlar/internal/wire"

// KindKeyDetails is in partition 0, since 0.16.0.
const KindKeyDetails Kind = 0xf4

// KeyDetails has the owner, the expiry and the last use of a key.
func KeyDetails(ref wire.KeyRef) []byte { return append(make0(KindKeyDetails, len(ref)), ref...) }
