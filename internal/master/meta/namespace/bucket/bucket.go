// Package bucket evaluates the S3 operations of the masters, on top of package namespace.
//
// A bucket is a directory, and the key of an object is its path below that directory. Three
// indexes hold the rest: objects whose keys are not paths, old versions, and unfinished uploads.
// docs/internals/protocol/buckets.md describes the rules.
//
// [Dispatch] evaluates the requests. Unlike file operations, they may fail after they have written, so package
// meta evaluates them on a key.Buffer. [FileHooks] keeps versions and summaries correct when a file protocol
// changes an object. Package snapshot uses [IncludeInSnapshot] and [Rollback], and package trash uses [Undelete].
package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Bucket is the record of a bucket.
type Bucket struct {
	ID      uint64
	Root    ashlar.Inode
	Volume  ashlar.VolumeID
	Created int64
	// OwnsDirectory means that the directory was created with the bucket and is removed with it.
	OwnsDirectory bool
	Settings      wire.BucketSettings
	// The numbers of entries in the three indexes.
	Unmapped, Versions, Uploads uint64
	// Generation is as in wire.BucketTraits.
	Generation uint16
}

// Fields implements key.Record. Version 1 has no generation.
func (b *Bucket) Fields(c *wire.Codec) {
	version := key.VersionSince(c, 1, 2)
	wire.U64(c, &b.ID)
	wire.U64(c, &b.Root)
	wire.U32(c, &b.Volume)
	wire.I64(c, &b.Created)
	wire.Bool(c, &b.OwnsDirectory)
	b.Settings.Fields(c)
	wire.U64(c, &b.Unmapped)
	wire.U64(c, &b.Versions)
	wire.U64(c, &b.Uploads)
	if version >= 2 {
		wire.U16(c, &b.Generation)
	}
}

// bucketOp is the evaluation of an operation on one bucket.
type bucketOp struct {
	ns *namespace.Op
	Bucket
	name string
	root *namespace.Inode
	// lockTime is the time at which a new retention period begins. It is the earlier of the leader's
	// and the gateway's time, so that one clock that is ahead cannot shorten the period.
	lockTime int64
}

// inBucket opens a bucket, calls evaluate, and stores the record of the bucket if that changed it.
func inBucket[M any, R wire.Message](o *namespace.Op, name string, ref *wire.BucketRef, m M, evaluate func(*bucketOp, M) (R, error)) (wire.Message, error) {
	o.Name = name
	b := &bucketOp{ns: o, name: ref.Name, lockTime: min(o.Env.Now, cmp.Or(ref.Time, o.Env.Now))}
	ok, err := key.Load(o.Tx, key.Bucket(ref.Name), &b.Bucket)
	if err != nil {
		return nil, err
	}
	if !ok || b.ID != ref.ID {
		return nil, o.Fail(ashlar.NotExist, wire.SubjectBucket)
	}
	if o.Snapshots().RollingBack(b.Volume) {
		return nil, o.Reject(ashlar.NotReady, namespace.RollbackInProgress)
	}
	if b.root, err = o.Child(b.Root); err != nil {
		return nil, err
	}
	if ref.AsOwner {
		o.Cred = &ashlar.Cred{UID: b.root.Attr.UID, GID: b.root.Attr.GID}
	}
	o.UseVolumeOf(b.root)
	o.BucketRoot = b.Root
	was := b.Bucket
	reply, err := evaluate(b, m)
	switch {
	case err != nil:
		return nil, err
	case b.Bucket == Bucket{}:
		o.Tx.Delete(key.Bucket(ref.Name))
	case b.Bucket != was:
		b.store()
	}
	return reply, nil
}

// Dispatch evaluates the operations on buckets.
func Dispatch(o *namespace.Op, body wire.Message) (reply wire.Message, handled bool, err error) {
	switch m := body.(type) {
	case *wire.CreateBucket:
		reply, err = createBucket(o, m)
	case *wire.ListBuckets:
		reply, err = List(o.Tx, m)
	case *wire.SetBucket:
		reply, err = inBucket(o, "set bucket", &m.BucketRef, m, (*bucketOp).setBucket)
	case *wire.SetBucketUser:
		reply, err = inBucket(o, "set bucket user", &m.BucketRef, m, (*bucketOp).setBucketUser)
	case *wire.DeleteBucket:
		reply, err = inBucket(o, "delete bucket", &m.BucketRef, m, (*bucketOp).deleteBucket)
	case *wire.StageFiles:
		reply, err = inBucket(o, "stage files", &m.BucketRef, m, (*bucketOp).stageFiles)
	case *wire.PutObject:
		reply, err = inBucket(o, "put object", &m.BucketRef, m, (*bucketOp).putObject)
	case *wire.GetObject:
		reply, err = inBucket(o, "get object", &m.BucketRef, m, (*bucketOp).getObject)
	case *wire.DeleteObject:
		reply, err = inBucket(o, "delete object", &m.BucketRef, m, (*bucketOp).deleteObject)
	case *wire.ExpireObject:
		reply, err = inBucket(o, "expire object", &m.BucketRef, m, (*bucketOp).expireObject)
	case *wire.SetObject:
		reply, err = inBucket(o, "set object", &m.BucketRef, m, (*bucketOp).setObject)
	case *wire.SetObjectACL:
		reply, err = inBucket(o, "set object ACL", &m.BucketRef, m, (*bucketOp).setObjectACL)
	case *wire.ListObjects:
		reply, err = inBucket(o, "list objects", &m.BucketRef, m, (*bucketOp).listObjects)
	case *wire.BeginUpload:
		reply, err = inBucket(o, "begin upload", &m.BucketRef, m, (*bucketOp).beginUpload)
	case *wire.ClaimPart:
		reply, err = inBucket(o, "claim part", &m.BucketRef, m, (*bucketOp).claimPart)
	case *wire.CommitPart:
		reply, err = inBucket(o, "commit part", &m.BucketRef, m, (*bucketOp).commitPart)
	case *wire.ListParts:
		reply, err = inBucket(o, "list parts", &m.BucketRef, m, (*bucketOp).listParts)
	case *wire.AbortUpload:
		reply, err = inBucket(o, "abort upload", &m.BucketRef, m, (*bucketOp).abortUpload)
	case *wire.ImportBucket:
		reply, err = inBucket(o, "restore bucket", &m.BucketRef, m, (*bucketOp).importBucket)
	case *wire.ImportEntry:
		reply, err = inBucket(o, "restore version", &m.BucketRef, m, (*bucketOp).importEntry)
	case *wire.ImportObject:
		reply, err = inBucket(o, "restore object", &m.BucketRef, m, (*bucketOp).importObject)
	case *wire.RestoreObject:
		reply, err = restoreObject(o, m)
	case *wire.HasBuckets:
		found := new(wire.BoolReply)
		found.Yes, err = hasBuckets(o.Tx, m.Volume)
		reply = found
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// createBucket evaluates wire.CreateBucket.
func createBucket(o *namespace.Op, m *wire.CreateBucket) (wire.Message, error) {
	o.Name = "create bucket"
	if m.Name == "" || m.ID == 0 {
		return nil, o.Reject(ashlar.Invalid, "bucket without a name or an ID")
	}
	if _, taken := o.Tx.Get(key.Bucket(m.Name)); taken {
		return nil, o.Fail(ashlar.Exist, m.Name)
	}
	if err := CheckNoRollback(o); err != nil {
		return nil, err
	}
	if err := checkSettings(o, &m.Settings); err != nil {
		return nil, err
	}
	root, err := bucketDirectory(o, m)
	if err != nil {
		return nil, err
	}
	h := o.ProtectionOf(root)
	if h.BucketRoot {
		return nil, ashlar.E(o.Name, ashlar.Busy, m.Volume+":"+m.Path, errors.New("the directory belongs to another bucket"))
	}
	if h.Pinned { // the objects below it would disappear from their bucket
		return nil, ashlar.E(o.Name, ashlar.Busy, m.Name, fmt.Errorf("%s:%s holds objects that are or were locked in another bucket", m.Volume, m.Path))
	}
	h.BucketRoot = true
	o.SetProtection(root, h)
	namespace.MakeExplicit(root)
	o.Put(root)
	b := &Bucket{ID: m.ID, Root: root.Attr.Inode, Volume: root.Volume, Created: o.Env.Now, OwnsDirectory: m.NewDirectory, Settings: m.Settings}
	key.Store(o.Tx, key.Bucket(m.Name), b)
	o.Log(o.Name).Text(m.Name).Text("root").Inode(b.Root)
	return List(o.Tx, &wire.ListBuckets{From: m.Name, Limit: 1})
}

// bucketDirectory returns the directory of a new bucket, and creates it if necessary. With AsOwner,
// a new directory gets the owner of its parent.
func bucketDirectory(o *namespace.Op, m *wire.CreateBucket) (*namespace.Inode, error) {
	_, vol, ok, err := o.VolumeNamed(m.Volume)
	if err != nil {
		return nil, err
	}
	if _, images := ashlar.ImagePool(m.Volume); !ok || images {
		return nil, o.Fail(ashlar.NotExist, "volume "+m.Volume)
	}
	dir, err := o.Inode(vol.Root)
	if err != nil {
		return nil, err
	}
	created := false
	for name := range strings.FieldsFuncSeq(m.Path, func(r rune) bool { return r == '/' }) {
		if !isFileName(name) {
			return nil, ashlar.E(o.Name, ashlar.Invalid, m.Path, errors.New("the path contains a component that is not a valid directory name"))
		}
		if m.AsOwner {
			o.Cred = &ashlar.Cred{UID: dir.Attr.UID, GID: dir.Attr.GID}
		}
		d, exists, err := o.Find(dir, name)
		switch created = !exists; {
		case err != nil:
		case !exists:
			dir, err = o.MakeDirectory(dir, name, directoryMode, objectUmask, 0)
		case d.Type != ashlar.TypeDir:
			err = o.Fail(ashlar.NotDir, name)
		default:
			dir, err = o.Child(d.Inode)
		}
		if err != nil {
			return nil, err
		}
	}
	if created {
		makePrivate(o, dir)
	} else if m.NewDirectory {
		return nil, ashlar.E(o.Name, ashlar.Busy, m.Volume+":"+m.Path, errors.New("the directory already exists"))
	}
	return dir, nil
}

// retentionYearsMax bounds a default retention period, as in Amazon S3.
const retentionYearsMax = 100

func checkSettings(o *namespace.Op, s *wire.BucketSettings) error {
	period := s.DefaultDays != 0 || s.DefaultYears != 0
	switch {
	case s.Versioning > wire.VersioningSuspended || s.DefaultMode > wire.Compliance:
		return o.Reject(ashlar.Invalid, "unknown versioning state or retention mode")
	case s.ObjectLock && s.Versioning != wire.VersioningEnabled:
		return o.Reject(ashlar.Conflict, "object lock requires versioning")
	case period != (s.DefaultMode != wire.NoRetention), period && !s.ObjectLock, s.DefaultDays != 0 && s.DefaultYears != 0,
		s.DefaultYears > retentionYearsMax, s.DefaultDays > 365*retentionYearsMax:
		return o.Reject(ashlar.Invalid, fmt.Sprintf(
			"a default retention requires object lock, a mode, and a period in either days or years, of at most %d years", retentionYearsMax))
	case period && 365*s.DefaultYears+s.DefaultDays > retentionDaysMax(o):
		return retentionTooLong(o)
	}
	return nil
}

// setBucket evaluates wire.SetBucket.
func (b *bucketOp) setBucket(m *wire.SetBucket) (*wire.BucketList, error) {
	s := b.Settings
	if m.SetLock {
		s = m.Settings
		s.Versioning = b.Settings.Versioning
	}
	if m.SetVersioning {
		s.Versioning = m.Settings.Versioning
	}
	if b.Settings.ObjectLock && !s.ObjectLock || b.versioned() && s.Versioning == wire.VersioningOff {
		return nil, b.ns.Reject(ashlar.Invalid, "versioning and object lock cannot be turned off")
	}
	if err := checkSettings(b.ns, &s); err != nil {
		return nil, err
	}
	b.Settings = s
	b.ns.Log(b.ns.Name).Text(b.name)
	state, err := b.Bucket.state(b.ns.Tx, b.name)
	return &wire.BucketList{Buckets: []wire.BucketState{state}}, err
}

// versioned reports whether the bucket has or had versioning.
func (b *Bucket) versioned() bool { return b.Settings.Versioning != wire.VersioningOff }

// List evaluates wire.ListBuckets.
func List(tx key.Tx, m *wire.ListBuckets) (*wire.BucketList, error) {
	limit := int(m.Limit)
	if limit == 0 || limit > wire.BucketListMax {
		limit = wire.BucketListMax
	}
	out := &wire.BucketList{}
	var names []string
	var records []Bucket
	err := scanBuckets(tx, m.From, func(name string, b *Bucket) bool {
		if len(names) == limit {
			out.Next = name
			return false
		}
		names, records = append(names, name), append(records, *b)
		return true
	})
	for n := 0; n < len(names) && err == nil; n++ {
		var state wire.BucketState
		state, err = records[n].state(tx, names[n])
		out.Buckets = append(out.Buckets, state)
	}
	return out, err
}

func scanBuckets(tx key.Tx, from string, fn func(name string, b *Bucket) bool) (err error) {
	_, hi := key.Range(0, key.KindBucket)
	tx.Scan(key.Bucket(from), hi, func(k, v []byte) bool {
		var b Bucket
		err = key.Decode(v, &b)
		return err == nil && fn(string(key.Tail(k)), &b)
	})
	return err
}

func (b *Bucket) state(tx key.Tx, name string) (wire.BucketState, error) {
	var vol namespace.Volume
	_, err := key.Load(tx, key.Volume(b.Volume), &vol)
	path, ok := namespace.Path(tx, b.Root)
	if !ok {
		path = ""
	}
	return wire.BucketState{
		Name: name, ID: b.ID, Volume: vol.Name, Path: path, Created: b.Created, Settings: b.Settings,
		Unmapped: b.Unmapped, Versions: b.Versions, Uploads: b.Uploads,
	}, err
}

// CheckNoneIn refuses to delete a volume that has a bucket, which may hold locked objects.
func CheckNoneIn(o *namespace.Op, id ashlar.VolumeID, volume string) error {
	var refusal error
	err := scanBuckets(o.Tx, "", func(name string, b *Bucket) bool {
		if b.Volume == id {
			refusal = ashlar.E(o.Name, ashlar.Busy, volume, fmt.Errorf("the volume holds the S3 bucket %s: remove it first with `ashlar bucket remove %[1]s`", name))
		}
		return refusal == nil
	})
	if err != nil {
		return err
	}
	return refusal
}

// Names returns the names of all buckets by their directories.
func Names(tx key.Tx) (map[ashlar.Inode]string, error) {
	names := map[ashlar.Inode]string{}
	err := scanBuckets(tx, "", func(name string, b *Bucket) bool {
		names[b.Root] = name
		return true
	})
	return names, err
}
