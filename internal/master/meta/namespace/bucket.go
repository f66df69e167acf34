package namespace

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A bucket is a directory, and the key of an object is its path below that directory. Three
// indexes hold the rest: objects whose keys are not paths, old versions, and unfinished uploads.
// docs/internals/protocol/buckets.md describes the rules.
//
// Unlike the other operations, these may fail after they have written. Package meta evaluates
// them on a key.Buffer.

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
	wire.CodeBucketSettings(c, &b.Settings)
	wire.U64(c, &b.Unmapped)
	wire.U64(c, &b.Versions)
	wire.U64(c, &b.Uploads)
	if version >= 2 {
		wire.U16(c, &b.Generation)
	}
}

// bucketOp is the evaluation of an operation on one bucket.
type bucketOp struct {
	*op
	Bucket
	bucketName string
	root       *Inode
	// lockTime is the time at which a new retention period begins. It is the earlier of the leader's
	// and the gateway's time, so that one clock that is ahead cannot shorten the period.
	lockTime int64
}

// steps returns a limit on the work of the operation.
func (o *op) steps(limit int) int { return min(limit, cmp.Or(o.env.StepsMax, limit)) }

// inBucket opens a bucket, calls evaluate, and stores the record of the bucket if that changed it.
func inBucket[M any, R wire.Message](o *op, name string, ref *wire.BucketRef, m M, evaluate func(*bucketOp, M) (R, error)) (wire.Message, error) {
	o.name = name
	b := &bucketOp{op: o, bucketName: ref.Name, lockTime: min(o.env.Now, cmp.Or(ref.Time, o.env.Now))}
	ok, err := key.Load(o.tx, key.Bucket(ref.Name), &b.Bucket)
	if err != nil {
		return nil, err
	}
	if !ok || b.ID != ref.ID {
		return nil, o.fail(ashlar.NotExist, wire.SubjectBucket)
	}
	if o.snapshots().snapshotsOf(b.Volume).rollingBack {
		return nil, o.reject(ashlar.NotReady, rollbackInProgress)
	}
	if b.root, err = o.child(&Dentry{Inode: b.Root}); err != nil {
		return nil, err
	}
	if ref.AsOwner {
		o.cred = &ashlar.Cred{UID: b.root.Attr.UID, GID: b.root.Attr.GID}
	}
	o.in(b.root)
	o.bucketRoot = b.Root
	was := b.Bucket
	reply, err := evaluate(b, m)
	switch {
	case err != nil:
		return nil, err
	case b.Bucket == Bucket{}:
		o.tx.Delete(key.Bucket(ref.Name))
	case b.Bucket != was:
		b.store()
	}
	return reply, nil
}

// dispatchBucket evaluates the operations on buckets.
func (o bucketsOp) dispatchBucket(body wire.Message) (reply wire.Message, handled bool, err error) {
	switch m := body.(type) {
	case *wire.CreateBucket:
		reply, err = o.createBucket(m)
	case *wire.ListBuckets:
		reply, err = ListBuckets(o.tx, m)
	case *wire.SetBucket:
		reply, err = inBucket(o.op, "set bucket", &m.BucketRef, m, (*bucketOp).setBucket)
	case *wire.SetBucketUser:
		reply, err = inBucket(o.op, "set bucket user", &m.BucketRef, m, (*bucketOp).setBucketUser)
	case *wire.DeleteBucket:
		reply, err = inBucket(o.op, "delete bucket", &m.BucketRef, m, (*bucketOp).deleteBucket)
	case *wire.StageFiles:
		reply, err = inBucket(o.op, "stage files", &m.BucketRef, m, (*bucketOp).stageFiles)
	case *wire.StageFilesIn:
		reply, err = inBucket(o.op, "stage files", &m.BucketRef, m, (*bucketOp).stageFilesIn)
	case *wire.PutObject:
		reply, err = inBucket(o.op, "put object", &m.BucketRef, m, (*bucketOp).putObject)
	case *wire.GetObject:
		reply, err = inBucket(o.op, "get object", &m.BucketRef, m, (*bucketOp).getObject)
	case *wire.DeleteObject:
		reply, err = inBucket(o.op, "delete object", &m.BucketRef, m, (*bucketOp).deleteObject)
	case *wire.ExpireObject:
		reply, err = inBucket(o.op, "expire object", &m.BucketRef, m, (*bucketOp).expireObject)
	case *wire.SetObject:
		reply, err = inBucket(o.op, "set object", &m.BucketRef, m, (*bucketOp).setObject)
	case *wire.SetObjectACL:
		reply, err = inBucket(o.op, "set object ACL", &m.BucketRef, m, (*bucketOp).setObjectACL)
	case *wire.ListObjects:
		reply, err = inBucket(o.op, "list objects", &m.BucketRef, m, (*bucketOp).listObjects)
	case *wire.BeginUpload:
		reply, err = inBucket(o.op, "begin upload", &m.BucketRef, m, (*bucketOp).beginUpload)
	case *wire.ClaimPart:
		reply, err = inBucket(o.op, "claim part", &m.BucketRef, m, (*bucketOp).claimPart)
	case *wire.CommitPart:
		reply, err = inBucket(o.op, "commit part", &m.BucketRef, m, (*bucketOp).commitPart)
	case *wire.ListParts:
		reply, err = inBucket(o.op, "list parts", &m.BucketRef, m, (*bucketOp).listParts)
	case *wire.AbortUpload:
		reply, err = inBucket(o.op, "abort upload", &m.BucketRef, m, (*bucketOp).abortUpload)
	case *wire.ImportBucket:
		reply, err = inBucket(o.op, "restore bucket", &m.BucketRef, m, (*bucketOp).importBucket)
	case *wire.ImportEntry:
		reply, err = inBucket(o.op, "restore version", &m.BucketRef, m, (*bucketOp).importEntry)
	case *wire.ImportObject:
		reply, err = inBucket(o.op, "restore object", &m.BucketRef, m, (*bucketOp).importObject)
	case *wire.RestoreObject:
		reply, err = o.restoreObject(m)
	case *wire.HasBuckets:
		found := new(wire.BoolReply)
		found.Yes, err = hasBuckets(o.tx, m.Volume)
		reply = found
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// createBucket evaluates wire.CreateBucket.
func (o bucketsOp) createBucket(m *wire.CreateBucket) (wire.Message, error) {
	o.name = "create bucket"
	if m.Name == "" || m.ID == 0 {
		return nil, o.reject(ashlar.Invalid, "bucket without a name or an ID")
	}
	if _, taken := o.tx.Get(key.Bucket(m.Name)); taken {
		return nil, o.fail(ashlar.Exist, m.Name)
	}
	if err := o.snapshots().checkNoBucketRollback(); err != nil {
		return nil, err
	}
	if err := o.checkSettings(&m.Settings); err != nil {
		return nil, err
	}
	root, err := o.bucketDirectory(m)
	if err != nil {
		return nil, err
	}
	h := o.holdOf(root)
	if h.BucketRoot {
		return nil, ashlar.E(o.name, ashlar.Busy, m.Volume+":"+m.Path, errors.New("the directory belongs to another bucket"))
	}
	if h.Pinned { // the objects below it would disappear from their bucket
		return nil, ashlar.E(o.name, ashlar.Busy, m.Name, fmt.Errorf("%s:%s holds objects that are or were locked in another bucket", m.Volume, m.Path))
	}
	h.BucketRoot = true
	o.setHold(root, h)
	makeExplicit(root)
	o.put(root)
	b := &Bucket{ID: m.ID, Root: root.Attr.Inode, Volume: root.Volume, Created: o.env.Now, OwnsDirectory: m.NewDirectory, Settings: m.Settings}
	key.Store(o.tx, key.Bucket(m.Name), b)
	o.say(o.name).say(m.Name).say("root").sayInode(b.Root)
	return ListBuckets(o.tx, &wire.ListBuckets{From: m.Name, Limit: 1})
}

// bucketDirectory returns the directory of a new bucket, and creates it if necessary. With AsOwner,
// a new directory gets the owner of its parent.
func (o bucketsOp) bucketDirectory(m *wire.CreateBucket) (*Inode, error) {
	_, vol, ok, err := o.volumeNamed(m.Volume)
	if err != nil {
		return nil, err
	}
	if _, images := ashlar.ImagePool(m.Volume); !ok || images {
		return nil, o.fail(ashlar.NotExist, "volume "+m.Volume)
	}
	dir, err := o.inode(vol.Root)
	if err != nil {
		return nil, err
	}
	created := false
	for name := range strings.FieldsFuncSeq(m.Path, func(r rune) bool { return r == '/' }) {
		if !isFileName(name) {
			return nil, ashlar.E(o.name, ashlar.Invalid, m.Path, errors.New("the path contains a component that is not a valid directory name"))
		}
		if m.AsOwner {
			o.cred = &ashlar.Cred{UID: dir.Attr.UID, GID: dir.Attr.GID}
		}
		d, exists, err := o.find(dir, name)
		switch created = !exists; {
		case err != nil:
		case !exists:
			dir, err = o.makeDirectory(dir, name, 0)
		case d.Type != ashlar.TypeDir:
			err = o.fail(ashlar.NotDir, name)
		default:
			dir, err = o.child(&d)
		}
		if err != nil {
			return nil, err
		}
	}
	if created {
		o.makePrivate(dir)
	} else if m.NewDirectory {
		return nil, ashlar.E(o.name, ashlar.Busy, m.Volume+":"+m.Path, errors.New("the directory already exists"))
	}
	return dir, nil
}

// retentionYearsMax bounds a default retention period, as in Amazon S3.
const retentionYearsMax = 100

func (o bucketsOp) checkSettings(s *wire.BucketSettings) error {
	period := s.DefaultDays != 0 || s.DefaultYears != 0
	switch {
	case s.Versioning > wire.VersioningSuspended || s.DefaultMode > wire.Compliance:
		return o.reject(ashlar.Invalid, "unknown versioning state or retention mode")
	case s.ObjectLock && s.Versioning != wire.VersioningEnabled:
		return o.reject(ashlar.Conflict, "object lock requires versioning")
	case period != (s.DefaultMode != wire.NoRetention), period && !s.ObjectLock, s.DefaultDays != 0 && s.DefaultYears != 0,
		s.DefaultYears > retentionYearsMax, s.DefaultDays > 365*retentionYearsMax:
		return o.reject(ashlar.Invalid, fmt.Sprintf(
			"a default retention requires object lock, a mode, and a period in either days or years, of at most %d years", retentionYearsMax))
	case period && 365*s.DefaultYears+s.DefaultDays > o.retentionDaysMax():
		return o.retentionTooLong()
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
		return nil, b.reject(ashlar.Invalid, "versioning and object lock cannot be turned off")
	}
	if err := b.buckets().checkSettings(&s); err != nil {
		return nil, err
	}
	b.Settings = s
	b.say(b.name).say(b.bucketName)
	state, err := b.Bucket.state(b.tx, b.bucketName)
	return &wire.BucketList{Buckets: []wire.BucketState{state}}, err
}

// versioned reports whether the bucket has or had versioning.
func (b *Bucket) versioned() bool { return b.Settings.Versioning != wire.VersioningOff }

// ListBuckets evaluates wire.ListBuckets.
func ListBuckets(tx key.Tx, m *wire.ListBuckets) (*wire.BucketList, error) {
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
	var vol Volume
	_, err := key.Load(tx, key.Volume(b.Volume), &vol)
	path, ok := Path(tx, b.Root)
	if !ok {
		path = ""
	}
	return wire.BucketState{
		Name: name, ID: b.ID, Volume: vol.Name, Path: path, Created: b.Created, Settings: b.Settings,
		Unmapped: b.Unmapped, Versions: b.Versions, Uploads: b.Uploads,
	}, err
}

// checkNoBuckets refuses to delete a volume that has a bucket, which may hold locked objects.
func (o bucketsOp) checkNoBuckets(id ashlar.VolumeID, volume string) error {
	var refusal error
	err := scanBuckets(o.tx, "", func(name string, b *Bucket) bool {
		if b.Volume == id {
			refusal = ashlar.E(o.name, ashlar.Busy, volume, fmt.Errorf("the volume holds the S3 bucket %s: remove it first with `ashlar bucket remove %[1]s`", name))
		}
		return refusal == nil
	})
	if err != nil {
		return err
	}
	return refusal
}
