package console

import (
	"net/http"
	"sync"
	"time"
)

// HeldKey is the name under which a step's flag --key-file gets the private key that the user has
// chosen in the file browser.
const HeldKey = "backup.key"

const (
	keyFlag = "key-file"
	keyPath = "/files/key"
	keyKept = 15 * time.Minute // after its last use
)

// RejectKey records that a command fails because [HeldKey] is not the key of its backup. The file browser then asks for another.
func (o *Output) RejectKey() { o.keyRejected = true }

// backupKeys holds at most one private backup key for each login, only in memory.
type backupKeys struct {
	mu   sync.Mutex
	keys map[string]heldKey // by the token of the login
}

type heldKey struct {
	text   []byte
	expiry *time.Timer
}

// set replaces the key of a login. An empty key removes it.
func (b *backupKeys) set(token string, key []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if old, ok := b.keys[token]; ok {
		old.expiry.Stop()
		delete(b.keys, token)
	}
	if len(key) == 0 {
		return
	}
	if b.keys == nil {
		b.keys = map[string]heldKey{}
	}
	b.keys[token] = heldKey{key, time.AfterFunc(keyKept, func() { b.set(token, nil) })}
}

// get returns the key of a login, or nil.
func (b *backupKeys) get(token string) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	k, ok := b.keys[token]
	if ok {
		k.expiry.Reset(keyKept)
	}
	return k.text
}

// setBackupKey stores the uploaded key. A form without a file removes the stored key.
func (v *pageView) setBackupKey() {
	if why := v.denial(browseRights); why != "" {
		v.refuse(http.StatusForbidden, why)
		return
	}
	values, files, err := posted(v.r)
	if err != nil {
		v.refuse(http.StatusBadRequest, "Cannot read the key: "+err.Error()+".")
		return
	}
	v.backupKeys.set(v.token(v.r), files[unquoted(values.Get("key"))])
	http.Redirect(v.w, v.r, within(values.Get("back")), http.StatusSeeOther)
}
