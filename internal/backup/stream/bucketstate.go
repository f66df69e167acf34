package stream

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A stream has no records for S3 buckets. It adds a state directory to the directory of each bucket, with
// the bucket's settings and a name for each old version, delete marker and unmapped object. Every reader
// can therefore store a bucket. Package buckets turns the copy into a bucket again.

const (
	// BucketStateDir is the name of a state directory.
	BucketStateDir = wire.BucketStateDir
	// IndirectCopy replaces the value of wire.SavedBucketXattr on an ordinary directory of the source, which root on a mount may have written.
	IndirectCopy = "(indirect)"
	// BucketStateFile is the file in a state directory that holds a [BucketState].
	BucketStateFile = "bucket.json"

	// keyBytesPerName keeps a name below ashlar.NameMax.
	keyBytesPerName = 176
)

// BucketState holds the settings of a bucket.
type BucketState struct {
	Name          string             `json:"name"`
	ID            uint64             `json:"id"`
	Created       int64              `json:"created"`
	Generation    uint16             `json:"generation"`
	OwnsDirectory bool               `json:"owns_directory"`
	Versioning    wire.Versioning    `json:"versioning"`
	ObjectLock    bool               `json:"object_lock"`
	DefaultMode   wire.RetentionMode `json:"default_mode"`
	DefaultDays   uint32             `json:"default_days"`
	DefaultYears  uint32             `json:"default_years"`
	Configuration json.RawMessage    `json:"configuration,omitempty"` // see Record
	// Guarded replaces Configuration for a bucket with a public access block. A reader before 0.13.0 would
	// serve such a bucket without its block, so Configuration then has a value that this reader refuses.
	Guarded json.RawMessage `json:"guarded_configuration,omitempty"`
}

// Record returns the bucket's admin.Bucket as JSON. It is empty if the bucket had none.
func (s *BucketState) Record() json.RawMessage {
	if len(s.Guarded) > 0 {
		return s.Guarded
	}
	return s.Configuration
}

func encodeBucketState(b *wire.SavedBucket) ([]byte, error) {
	s := BucketState{
		Name: b.Name, ID: b.ID, Created: b.Created, Generation: b.Generation, OwnsDirectory: b.OwnsDirectory,
		Versioning: b.Settings.Versioning, ObjectLock: b.Settings.ObjectLock,
		DefaultMode: b.Settings.DefaultMode, DefaultDays: b.Settings.DefaultDays, DefaultYears: b.Settings.DefaultYears,
	}
	if json.Valid(b.Document) { // the masters accept any bytes
		s.Configuration = b.Document
	}
	var record admin.Bucket
	if json.Unmarshal(b.Document, &record) == nil && record.Block() != (admin.PublicAccessBlock{}) {
		s.Guarded, s.Configuration = b.Document, json.RawMessage(`"needs release 0.13.0"`)
	}
	return json.MarshalIndent(s, "", "  ")
}

// Traits returns the properties that the masters keep.
func (s *BucketState) Traits() wire.BucketTraits {
	return wire.BucketTraits{Created: s.Created, Generation: s.Generation, OwnsDirectory: s.OwnsDirectory, Settings: wire.BucketSettings{
		Versioning: s.Versioning, ObjectLock: s.ObjectLock, DefaultMode: s.DefaultMode, DefaultDays: s.DefaultDays, DefaultYears: s.DefaultYears,
	}}
}

// BucketDigest identifies a state directory by its absolute path and the contents of its [BucketStateFile].
func BucketDigest(stateDir string, state []byte) string {
	sum := sha256.Sum256(append([]byte(stateDir+"\x00"), state...))
	return fmt.Sprintf("%x", sum[:16])
}

// EntryNames returns the file names that encode an entry. A long key needs several, which are hard links of one file:
//
//	KIND-POSITION-ID-TIME-HASH-PART-PARTS-KEY
func EntryNames(e *wire.BucketEntry) (names []string) {
	kind := 'v'
	switch {
	case e.Marker:
		kind = 'm'
	case e.Position == 0:
		kind = 'u'
	}
	sum, key := sha256.Sum256([]byte(e.Key)), url.QueryEscape(e.Key)
	parts := (len(key) + keyBytesPerName - 1) / keyBytesPerName
	for n := range parts {
		part := key[n*keyBytesPerName : min(len(key), (n+1)*keyBytesPerName)]
		names = append(names, fmt.Sprintf("%c-%x-%x-%x-%x-%d-%d-%s", kind, e.Position, uint64(e.ID), uint64(e.Time), sum[:8], n+1, parts, part))
	}
	return names
}

// EntryDecoder is the inverse of [EntryNames]. The zero value is ready to use.
type EntryDecoder struct {
	partial map[string][]string // the names so far of the entries that have several, by their common prefix
}

// Add takes the next name of a state directory. It returns an entry without its inode, and all names of the
// entry, once it has them. It ignores a name that EntryNames cannot have made.
func (d *EntryDecoder) Add(name string) (*wire.BucketEntry, []string) {
	fields := strings.SplitN(name, "-", 8)
	if len(fields) < 8 {
		return nil, nil
	}
	e := &wire.BucketEntry{Marker: fields[0] == "m"}
	var time uint64
	var part, parts int
	_, err := fmt.Sscanf(strings.Join(fields[1:7], " "), "%x %x %x %s %d %d", &e.Position, &e.ID, &time, new(string), &part, &parts)
	if e.Time = int64(time); err != nil || part < 1 || part > parts || parts > wire.EntryNamesMax {
		return nil, nil
	}
	prefix := strings.Join(fields[:5], "-")
	names := d.partial[prefix]
	if len(names) != parts {
		names = make([]string, parts)
	}
	names[part-1] = name
	var escaped strings.Builder
	for _, name := range names {
		if name == "" {
			if d.partial == nil {
				d.partial = map[string][]string{}
			}
			d.partial[prefix] = names
			return nil, nil
		}
		escaped.WriteString(strings.SplitN(name, "-", 8)[7])
	}
	delete(d.partial, prefix)
	if e.Key, err = url.QueryUnescape(escaped.String()); err != nil || e.Key == "" || len(e.Key) > wire.KeyMax || !slices.Equal(EntryNames(e), names) {
		return nil, nil
	}
	return e, names
}
