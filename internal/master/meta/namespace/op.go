package namespace

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Op is one evaluation. Its exported fields and methods are all that the packages above this one can use: see the
// package comment. Background work creates an Op with a composite literal, and ends it with [Op.Finish].
type Op struct {
	Tx   key.Tx
	Env  *Env
	Name string // of the operation, for errors
	// Damage is the error of a damaged record that a function without an error result has read. Finish returns it.
	Damage error
	// Buckets is nil in background work that changes neither the content nor the permissions of a file with a name.
	Buckets BucketHooks

	// The caller, as in Call.
	Cred    *ashlar.Cred
	Session ashlar.SessionID
	By      *wire.Principal
	Client  ashlar.Incarnation

	// ForClient hides trashed inodes and holders, and makes the operation wait for a rollback.
	ForClient bool
	// IgnoreQuotas means that no quota refuses the operation, for example because a client has reported it as done.
	IgnoreQuotas bool
	// Unprivileged gives user 0 only the permissions that the files give it.
	Unprivileged bool
	// BucketRoot is the directory of the bucket on which an S3 request operates.
	BucketRoot ashlar.Inode

	cache    Cache   // replaces the inodes and names in Tx; nil on the leader
	memory   *memory // reusable records; nil on the leader
	line     LogLine
	changed  []*Inode     // written so far, in order
	given    ashlar.Inode // the number of the next new inode, or 0 for the next unused one
	reserved Reserved     // the range of the client key's inode numbers that was read last
	// predicted is set for a journal. Its client has computed the results too, and relies on them.
	predicted bool

	// Finish writes these accounts and records once.
	volume        ashlar.VolumeID
	partition     ashlar.Partition
	accounts      []*account
	marks         []marking
	ownerAccounts *ownerAccounts // nil until a table is read
	quotaChanges  []QuotaChange
	summaryWork   summaryWork
	trashWork     trashWork

	snapshotCache snapshotCache
}

// Fail returns the operation's error for a subject, such as a file name.
func (o *Op) Fail(kind ashlar.Kind, subject string) error {
	return ashlar.E(o.Name, kind, subject, nil)
}

// Reject returns the operation's error with a reason, which is printed after the kind.
func (o *Op) Reject(kind ashlar.Kind, reason string) error {
	return ashlar.E(o.Name, kind, "", errors.New(reason))
}

// BatchBytes bounds the values that one batch of background work copies, well below the size of a log entry.
const BatchBytes = 128 << 10

// ScanKeys returns the first keys of a range, up to limit.
func ScanKeys(tx key.Tx, lo, hi []byte, limit int) (keys [][]byte) {
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return len(keys) < limit
	})
	return keys
}

// Load reads a record. A damaged record fails the operation in Finish.
func (o *Op) Load(k []byte, r key.Record) bool {
	ok, err := key.Load(o.Tx, k, r)
	if err != nil {
		o.Damage = err
	}
	return ok
}

// Steps returns a limit on the work of the operation.
func (o *Op) Steps(limit int) int { return min(limit, cmp.Or(o.Env.StepsMax, limit)) }

// Finish writes the quota accounts, the summaries and the record of the trash. It ends every operation that
// changes inodes, and fails only on a damaged record.
func (o *Op) Finish() error {
	if err := o.quota().setMarks(); err != nil {
		return err
	}
	if err := o.Summaries().storeSummaries(); err != nil {
		return err
	}
	o.Trash().storeTrash()
	o.owners().storeOwners()
	for _, a := range o.accounts {
		if !a.changed && a.Usage == a.was || o.Damage != nil {
			continue
		}
		k := key.Usage(o.partition, o.volume)
		if a.project != 0 {
			k = key.Quota(o.partition, a.project)
		}
		switch {
		case a.Inodes == 0 && a.Dir == 0: // the root counts: a volume is gone with its last inode
			o.Tx.Delete(k)
		case a.project == 0:
			key.Store(o.Tx, k, &a.Usage)
		default:
			key.Store(o.Tx, k, &a.Quota)
		}
	}
	o.accounts = o.accounts[:0]
	return o.Damage
}
