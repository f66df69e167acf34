package trust

import "github.com/ashlarfs/ashlar/internal/wire"

// RestoreTrust is SetTrust for a record that was read from disk, and may therefore be outdated.
func (r *Ring) RestoreTrust(t *wire.Trust) {
	r.SetTrust(t)
	r.informed.Store(false)
}

// AllowsClearData reports whether the masters have told this process that data encryption is off.
func (r *Ring) AllowsClearData() bool { return r.informed.Load() && !r.Trust().EncryptData }
