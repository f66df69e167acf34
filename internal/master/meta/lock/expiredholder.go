package lock

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ExpiredHolder is the error of a request that conflicts with a lock of an expired NFS client. Nothing was
// done. The caller removes the NFS client and evaluates the request again.
type ExpiredHolder struct{ wire.ClientEpoch }

func (e *ExpiredHolder) Error() string {
	return fmt.Sprintf("the lock is held by NFS client %d, whose lease has expired", uint64(e.ID))
}

// checkExpiredHolders returns an *ExpiredHolder if a lock conflicts with a lock of another, expired NFS client.
func (o *op) checkExpiredHolders(t *table, s ashlar.SessionID, l *wire.Lock) error {
	if o.env.LeaseExpiry == nil {
		return nil
	}
	in, _ := t.conflicts(s, l)
	for _, h := range in {
		switch expiry, expired, err := o.env.LeaseExpiry(h.session); {
		case err != nil:
			return err
		case expired && h.session != s:
			return &ExpiredHolder{expiry.ClientEpoch}
		}
	}
	return nil
}

// Blockers returns the sessions and NFS clients whose locks of files keep another one waiting.
func Blockers(tx key.Tx, q *Queue) (map[ashlar.SessionID]bool, error) {
	o, blockers := &op{tx: tx}, map[ashlar.SessionID]bool{}
	for _, ino := range slices.Sorted(maps.Keys(q.inodes)) {
		t, err := o.load(ino)
		if err != nil {
			return nil, err
		}
		for _, w := range q.inodes[ino] {
			in, _ := t.conflicts(w.holder(), w.Lock)
			for _, h := range in {
				blockers[h.session] = blockers[h.session] || h.session != w.holder()
			}
		}
	}
	return blockers, nil
}
