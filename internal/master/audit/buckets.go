package audit

import (
	"encoding/json"

	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ForS3Client returns a log that names the S3 client of an operation as the actor. The host remains the
// gateway. Only a gateway is trusted to name a client.
func ForS3Client(log event.Log, by *wire.Principal, o *wire.Operation) event.Log {
	if c := o.S3Client; c != nil && isOwn(by, log.By.Host) {
		log.By = wire.Actor{Key: c.Key, Addr: c.Addr, Host: log.By.Host, Command: c.Operation}
	}
	return log
}

// Bucket is the Rule for creating, changing and deleting a bucket.
func Bucket(log event.Log, by *wire.Principal, o *wire.Operation) func(wire.Message) error {
	return func(reply wire.Message) error { return bucket(log, o.Body, reply, isOwn(by, log.By.Host)) }
}

// bucket adds the event of an operation on a bucket. own reports that a gateway has sent it for an
// S3 client.
func bucket(log event.Log, body, reply wire.Message, own bool) error {
	if own {
		log.Source = event.Programs // S3 clients must not push out the events of administrators
	}
	var d Details
	switch m := body.(type) {
	case *wire.CreateBucket:
		var record struct {
			Owner      string
			PublicRead bool `json:"public_read"`
			ACLs       bool
			Block      *struct{} `json:"public_access_block"`
		}
		for _, doc := range m.Documents.Documents {
			_ = json.Unmarshal(doc.Value, &record) // the masters accept any bytes
		}
		d.Addf(true, "directory %s:%s", m.Volume, wire.Clip(m.Path, valueMax))
		d.Addf(record.Owner != "", "owner %s", wire.Clip(record.Owner, valueMax))
		d.Addf(record.PublicRead, "public read")
		d.Addf(record.ACLs, "ACLs")
		d.Addf(record.Block != nil, "public access block")
		d.versioning(m.Settings.Versioning)
		d.objectLock(&m.Settings)
		return log.Add(d.Event(wire.EventBucket, m.Name, created))
	case *wire.SetBucket:
		if m.SetVersioning {
			d.versioning(m.Settings.Versioning)
		}
		if m.SetLock {
			d.objectLock(&m.Settings)
		}
		return log.Add(d.Event(wire.EventBucket, m.Name, changed))
	case *wire.ImportBucket:
		d.Addf(true, "restore of saved objects started")
		d.versioning(m.Traits.Settings.Versioning)
		d.objectLock(&m.Traits.Settings)
		return log.Add(d.Event(wire.EventBucket, m.Name, changed))
	case *wire.DeleteBucket:
		if wire.DocumentsOf(m, reply) != nil { // the last step of the removal
			d.Addf(m.Purge, "with its old versions")
			return log.Add(d.Event(wire.EventBucket, m.Name, deleted))
		}
	}
	return nil
}

func (d *Details) versioning(v wire.Versioning) {
	d.Addf(v == wire.VersioningEnabled, "versioning enabled")
	d.Addf(v == wire.VersioningSuspended, "versioning suspended")
}

func (d *Details) objectLock(s *wire.BucketSettings) {
	mode := "governance"
	if s.DefaultMode == wire.Compliance {
		mode = "compliance"
	}
	d.Addf(s.ObjectLock, "object lock")
	d.Addf(s.ObjectLock && s.DefaultMode == wire.NoRetention, "no default retention")
	d.Addf(s.DefaultDays != 0, "default retention %s:%dd", mode, s.DefaultDays)
	d.Addf(s.DefaultYears != 0, "default retention %s:%dy", mode, s.DefaultYears)
}
