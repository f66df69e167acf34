package meta

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// changeBucket evaluates a change of a bucket together with the documents that it carries. Such a
// change has many steps, and none of them may remain if a later one fails.
func changeBucket(tx Tx, env *namespace.Env, call *namespace.Call, sender wire.Capability) (wire.Message, string, error) {
	buffer := key.NewBuffer(tx)
	reply, note, _, err := Namespace.Evaluate(buffer, env, call)
	if err != nil {
		return nil, "", err
	}
	if documents := wire.DocumentsOf(call.Body, reply); documents != nil {
		if _, _, _, err := document.Evaluate(buffer, documents, sender); err != nil {
			return nil, "", err
		}
	}
	buffer.Flush()
	return reply, note, nil
}

// ContinueRollback is snapshot.ContinueRollback, and writes the configuration records of the volume's buckets.
func ContinueRollback(tx Tx, env *Env, volume ashlar.VolumeID, limit int) (snapshot.RollbackStep, error) {
	put := func(d wire.Document) error {
		_, _, _, err := document.Evaluate(tx, &wire.PutDocuments{Documents: []wire.Document{d}}, wire.LatestCapability)
		return err
	}
	return snapshot.ContinueRollback(tx, &namespace.Env{Now: env.Timestamp(), Opens: env.Opens, PutDocument: put}, volume, limit)
}

// Uptime returns the stored value of the clock that bounds retention periods. ok is false if no
// object was ever locked.
func Uptime(tx Tx) (uptime int64, ok bool, err error) { return bucket.Uptime(tx) }

// SetUptime stores the clock that bounds retention periods.
func SetUptime(tx Tx, uptime int64) { bucket.SetUptime(tx, uptime) }
