package stream

import (
	"bytes"
	"context"
	"flag"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ashlarfs/ashlar"
)

var update = flag.Bool("update", false, "create the sample in testdata if it does not exist")

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// list is a full stream of a volume in memory.
type list []Record

func (list) Header() Header {
	return Header{Source: "source", Name: "main", To: Snapshot{ID: "1", Name: "monday"}, Root: 1}
}

func (l list) Send(_ context.Context, _ Position, emit func(*Record) error) error {
	for _, r := range l {
		if err := emit(&r); err != nil {
			return err
		}
	}
	return nil
}

var everyKind = list{
	{Kind: Unlink, Inode: 9, Dir: 1, Name: "old", Type: ashlar.TypeFile, Gone: true},
	{Kind: Create, At: Position{2, 0}, Inode: 2, Dir: 1, Name: "\xff\n", Type: ashlar.TypeFile, Size: 7},
	{Kind: Resize, Inode: 2, Size: 9},
	{Kind: Data, At: Position{4, 1}, Inode: 2, Offset: 1, Size: 3, Data: []byte("abc")},
	{Kind: Zero, Inode: 2, Offset: 4, Size: 2},
	{Kind: Attributes, Inode: 2, Type: ashlar.TypeFile, Mode: 0o4755, UID: 5, GID: 6, Nlink: 2, Atime: -1, Mtime: 2, Ctime: 3, More: 1, Xattrs: []Xattr{{"user.a", []byte("1")}}},
	{Kind: MoreXattrs, Inode: 2, Xattrs: []Xattr{{"user.b", []byte("2")}}},
	{Kind: Link, Inode: 2, Dir: 1, Name: "link", Type: ashlar.TypeFile},
	{Kind: Create, Inode: 3, Dir: 1, Name: "symlink", Type: ashlar.TypeSymlink, Target: "../x"},
}

func serialize(t testing.TB) []byte {
	var b bytes.Buffer
	check(t, Write(t.Context(), &b, everyKind, Position{}))
	return b.Bytes()
}

func parse(b []byte) (l list, err error) {
	r, err := NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	err = r.Send(context.Background(), r.Header().Start, func(r *Record) error {
		l = append(l, *r)
		return nil
	})
	return l, err
}

func TestTheStoredSampleAndANewStreamHoldTheSameRecords(t *testing.T) {
	const name = "testdata/version1.stream"
	if _, err := os.Stat(name); err != nil && *update {
		check(t, os.WriteFile(name, serialize(t), 0o644))
	}
	sample, err := os.ReadFile(name)
	check(t, err)
	for _, b := range [][]byte{sample, serialize(t)} {
		got, err := parse(b)
		check(t, err)
		if diff := cmp.Diff(everyKind, got, cmpopts.EquateEmpty()); diff != "" {
			t.Error(diff)
		}
	}
}

func TestEveryTruncationAndChangedByteIsDetected(t *testing.T) {
	b := serialize(t)
	for i := range b {
		if _, err := parse(b[:i]); err == nil {
			t.Errorf("a stream of %d bytes is accepted", i)
		}
		b[i] ^= 1
		if _, err := parse(b); err == nil {
			t.Errorf("a change of byte %d is accepted", i)
		}
		b[i] ^= 1
	}
}

func TestNoFollowingStreamIsIgnored(t *testing.T) {
	one := string(serialize(t))
	bad := one[:len(one)-20] + "?" + one[len(one)-19:]
	for i, c := range []struct {
		input   string
		streams int
		fails   bool
	}{
		{one, 1, false}, {one + one + one, 3, false}, {one + string(make([]byte, 512)), 1, false}, {one[:len(one)-1], 1, false},
		{bad, 1, false}, {bad + one, 1, true}, {one + "\n" + one, 1, true}, {one + one[:3], 1, true},
	} {
		r, err := NewReader(bytes.NewReader([]byte(c.input)))
		streams := 0
		for ; r != nil; r, err = r.Next(t.Context()) {
			streams++
		}
		if streams != c.streams || (err != nil) != c.fails {
			t.Errorf("input %d: %d streams, %v", i, streams, err)
		}
	}
}

func TestANameIsOnePathComponent(t *testing.T) {
	for _, name := range []string{"", ".", "..", "../x", "/x", "a\x00"} {
		if (&Record{Kind: Create, Type: ashlar.TypeFile, Name: name}).Check() == nil {
			t.Errorf("%q is accepted", name)
		}
	}
}

func FuzzAStreamYieldsOnlyValidRecords(f *testing.F) {
	f.Add(serialize(f))
	f.Fuzz(func(t *testing.T, b []byte) {
		l, _ := parse(b)
		for _, r := range l {
			_, err := r.Encode()
			check(t, err)
		}
	})
}

func FuzzADecodedRecordEncodesToTheSameBytes(f *testing.F) {
	for _, r := range everyKind {
		b, err := r.Encode()
		check(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := Decode(b)
		if err != nil {
			return
		}
		if r.Kind == Data {
			r.Data = make([]byte, r.Size)
		}
		if again, err := r.Encode(); err != nil || !bytes.Equal(again, b) {
			t.Fatalf("%x became %x: %v", b, again, err)
		}
	})
}
