package stream

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

func TestARestoreDoesNotFollowItsOwnSymbolicLinks(t *testing.T) {
	outside := t.TempDir()
	link := list{
		{Kind: Create, Inode: 2, Dir: 1, Name: "x", Type: ashlar.TypeSymlink, Target: outside},
		{Kind: Attributes, Inode: 2, Type: ashlar.TypeDir, Mode: 0o777, Nlink: 2},
	}
	before, err := os.Stat(outside)
	check(t, err)
	for name, rest := range map[string]list{
		"an entry in the link":    {{Kind: Create, Inode: 3, Dir: 2, Name: "f", Type: ashlar.TypeFile}},
		"a directory of its name": {{Kind: Create, Inode: 3, Dir: 1, Name: "x", Type: ashlar.TypeDir}, {Kind: Attributes, Inode: 3, Type: ashlar.TypeDir}},
		"a file of its name":      {{Kind: Create, Inode: 3, Dir: 1, Name: "x", Type: ashlar.TypeFile}, {Kind: Attributes, Inode: 3, Type: ashlar.TypeFile}},
		"data for the link":       {{Kind: Data, Inode: 2, Size: 1, Data: []byte("x")}},
	} {
		if _, err := RestoreDirectory(t.Context(), append(link[:2:2], rest...), t.TempDir(), RestoreOptions{}); err == nil {
			t.Errorf("%s is accepted", name)
		}
		entries, err := os.ReadDir(outside)
		check(t, err)
		after, err := os.Stat(outside)
		check(t, err)
		if len(entries) > 0 || after.Mode() != before.Mode() || !after.ModTime().Equal(before.ModTime()) {
			t.Fatalf("%s changed a directory outside the target", name)
		}
	}
}

func TestARestoreStopsIfItsDirectoryCannotBeListed(t *testing.T) {
	// A deleted directory can still be opened through its descriptor, but not be listed.
	name := t.TempDir()
	dir, err := os.Open(name)
	check(t, err)
	defer dir.Close()
	check(t, os.Remove(name))
	if _, err := RestoreDirectory(t.Context(), list{}, fmt.Sprint("/proc/self/fd/", dir.Fd()), RestoreOptions{}); err == nil || !strings.Contains(err.Error(), "readdirent") {
		t.Errorf("got %v", err)
	}
}

type imageList struct{ list }

func (imageList) Header() Header { return Header{Image: true} }

func TestARawFileGetsItsNameLastAndReplacesNothing(t *testing.T) {
	for _, want := range []string{"image", "other"} {
		dir := t.TempDir()
		name := dir + "/" + strings.Repeat("x", 255)
		_, err := RestoreRawFile(t.Context(), Observe(imageList{list{{Kind: Data, Size: 5, Data: []byte("image")}}}, func(*Record) {
			if _, err := os.Lstat(name); err == nil {
				t.Error("the incomplete file has the final name")
			}
			if want == "other" {
				check(t, os.WriteFile(name, []byte(want), 0o600))
			}
		}), name)
		if want == "image" {
			check(t, err)
		} else if !errors.Is(err, ashlar.Exist) {
			t.Errorf("got %v", err)
		}
		entries, err := os.ReadDir(dir)
		check(t, err)
		if got, err := os.ReadFile(name); string(got) != want || len(entries) != 1 {
			t.Errorf("got %q in %v: %v", got, entries, err)
		}
	}
}

// tree is the stream of a root with the given entries, which are empty.
func tree(entries ...Record) (l list) {
	for i, r := range entries {
		r.Kind, r.Dir, r.Inode = Create, 1, ashlar.Inode(2+i)
		l = append(l, r, Record{Kind: Attributes, Inode: r.Inode, Type: r.Type, Mode: 0o700, UID: uint32(os.Getuid()), GID: uint32(os.Getgid())})
	}
	return l
}

func TestARestoreContinuesPastAnEntryThatTheTargetRefuses(t *testing.T) {
	dir := t.TempDir()
	// Linux refuses a link without a target, as exFAT refuses every link.
	result, err := RestoreDirectory(t.Context(), tree(Record{Name: "link", Type: ashlar.TypeSymlink}, Record{Name: "file", Type: ashlar.TypeFile}), dir, RestoreOptions{})
	if err == nil || len(result.Lost) != 1 || result.Lost[0].Path != "/link" {
		t.Error(result, err)
	}
	_, err = os.Stat(dir + "/file")
	check(t, err)
}

func TestARestoreFailsAfterAllFilesIfTheTargetRefusesAnAttribute(t *testing.T) {
	dir, records := t.TempDir(), tree(Record{Name: "first", Type: ashlar.TypeFile}, Record{Name: "second", Type: ashlar.TypeFile})
	records[1].Xattrs = []Xattr{{"unknown.name", []byte("1")}} // Linux supports no such namespace
	if result, err := RestoreDirectory(t.Context(), records, dir, RestoreOptions{}); err == nil || len(result.Warnings) != 1 {
		t.Error(result, err)
	}
	_, err := os.Stat(dir + "/second")
	check(t, err)
}

func TestAFileWhoseACLIsRefusedDoesNotGiveItsMaskToTheGroup(t *testing.T) {
	dir, records := t.TempDir(), tree(Record{Name: "file", Type: ashlar.TypeFile})
	// Linux refuses the entry without a user ID, as some file systems refuse every ACL.
	l := acl.List{{Tag: acl.Owner}, {Tag: acl.User, Perm: 6, ID: acl.NoID}, {Tag: acl.Group}, {Tag: acl.Mask}, {Tag: acl.Other}}.WithMode(0o660)
	records[1].Mode, records[1].Xattrs = 0o660, []Xattr{{acl.Access, l.Encode()}}
	if _, err := RestoreDirectory(t.Context(), records, dir, RestoreOptions{}); err == nil {
		t.Error("the restore has succeeded without the ACL")
	}
	info, err := os.Stat(dir + "/file")
	if check(t, err); info.Mode() != 0o600 {
		t.Errorf("the file has the mode %v", info.Mode())
	}
}

func TestATargetMayHaveOnlyAnEmptyLostAndFound(t *testing.T) {
	for sub, want := range map[string]error{"": nil, "/#12": ashlar.NotEmpty} {
		dir := t.TempDir()
		check(t, os.MkdirAll(dir+"/lost+found"+sub, 0o700))
		if _, err := RestoreDirectory(t.Context(), tree(Record{Name: "lost+found", Type: ashlar.TypeDir}), dir, RestoreOptions{}); !errors.Is(err, want) {
			t.Errorf("with lost+found%s: %v", sub, err)
		}
	}
}

// numberedList is a stream that can be resumed, as that of a backup.
type numberedList struct{ list }

func (l numberedList) Header() Header {
	h := l.list.Header()
	h.Backup, h.Numbering = "backup", "1"
	return h
}

func TestARunningRestoreCannotBeResumed(t *testing.T) {
	dir, src := t.TempDir(), numberedList{tree(Record{Name: "file", Type: ashlar.TypeFile})}
	_, err := RestoreDirectory(t.Context(), Observe(src, func(*Record) {
		if _, err := RestoreDirectory(t.Context(), src, dir, RestoreOptions{Resume: true}); !errors.Is(err, ashlar.Busy) {
			t.Errorf("got %v", err)
		}
	}), dir, RestoreOptions{})
	check(t, err)
}

func TestARestoreResumesNoEmptyJournalOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	src := numberedList{tree(Record{Name: "file", Type: ashlar.TypeFile})}
	for owner, want := range map[int]error{0: nil, 1234: errOtherOwner} {
		dir := t.TempDir()
		journal := dir + "/" + journalName(src.Header())
		check(t, os.WriteFile(journal, nil, 0o600))
		check(t, os.Chown(journal, owner, owner))
		if _, err := RestoreDirectory(t.Context(), src, dir, RestoreOptions{Resume: true}); !errors.Is(err, want) {
			t.Errorf("with the owner %d: got %v, want %v", owner, err, want)
		}
	}
}

func TestARestoreTakesItsTargetFromItsOwnerFirst(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	check(t, os.Chown(dir, 1234, 1234))
	_, err := RestoreDirectory(t.Context(), Observe(tree(Record{Name: "file", Type: ashlar.TypeFile}), func(*Record) {
		if info, err := os.Stat(dir); err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
			t.Errorf("the target still has its owner: %v", err)
		}
	}), dir, RestoreOptions{})
	check(t, err)
}

// oneFile is the stream of a single file from a backup.
type oneFile struct{ numberedList }

func (l oneFile) Header() Header {
	h := l.numberedList.Header()
	h.File = "file"
	return h
}

func TestARestoreOfOneFileReusesOnlyItsOwnDirectory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	src := oneFile{numberedList{tree(Record{Name: "file", Type: ashlar.TypeFile})}}
	for owner, want := range map[int]error{0: nil, 1234: errOtherOwner} {
		dir := t.TempDir()
		private := dir + "/" + journalPrefix + src.Header().Numbering
		check(t, os.Mkdir(private, 0o700))
		check(t, os.Chown(private, owner, owner))
		if _, err := RestoreDirectory(t.Context(), src, dir, RestoreOptions{}); !errors.Is(err, want) {
			t.Errorf("with the owner %d: got %v, want %v", owner, err, want)
		}
		if _, err := os.Lstat(dir + "/file"); (err == nil) != (want == nil) {
			t.Errorf("with the owner %d, the restored file: %v", owner, err)
		}
	}
}

func FuzzATornLineDoesNotChangeAJournal(f *testing.F) {
	f.Add([]byte("\n"+`{"next":{"item":3,"offset":1},"lost":[["L2E=","eA==",null]]}`), uint8(5))
	f.Fuzz(func(t *testing.T, text []byte, length uint8) {
		const line = "\n" + `{"next":{"item":9,"offset":9},"lost":[["L2I=","eA==",null]]}`
		whole, torn := &journal{wasLost: map[string]bool{}}, &journal{wasLost: map[string]bool{}}
		whole.parse(text)
		torn.parse(append(text, line[:int(length)%len(line)]...))
		if whole.start != torn.start || len(whole.lost) != len(torn.lost) {
			t.Fatalf("%v became %v", whole.start, torn.start)
		}
	})
}
