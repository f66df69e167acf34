package journal

import (
	"bytes"
	"errors"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

var small = Config{Size: 8 * PageSize, Seed: 7}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// reopen returns the payloads of a journal, and whether flushed ones are lost.
func reopen(t testing.TB, disk *vfs.Mem, start uint64) (j *Journal, payloads [][]byte, loss error) {
	r, err := Recover(disk, "/journal", small, start)
	must(t, err)
	must(t, r.Replay(func(_ uint64, payload []byte) error {
		payloads = append(payloads, bytes.Clone(payload))
		return nil
	}))
	loss = r.Loss()
	j, err = r.Resume()
	must(t, err)
	return j, payloads, loss
}

func appendAndFlush(t testing.TB, j *Journal, payload []byte) (offset uint64) {
	offset, end, err := j.Append(payload)
	must(t, errors.Join(err, j.Flush(end)))
	return offset
}

func TestUnreleasedRecordsAreNeverOverwritten(t *testing.T) {
	disk := vfs.NewMem()
	j, _, _ := reopen(t, disk, 0)
	var offsets []uint64
	for i := range byte(4) {
		offsets = append(offsets, appendAndFlush(t, j, bytes.Repeat([]byte{i}, 5000)))
	}
	if _, _, err := j.Append([]byte{1}); !errors.Is(err, ErrFull) {
		t.Fatalf("an append to a full journal returned %v", err)
	}
	j.Release(offsets[2])
	appendAndFlush(t, j, bytes.Repeat([]byte{4}, 9000))
	if _, got, loss := reopen(t, disk.CrashClone(nil), offsets[2]); len(got) != 3 || len(got[2]) != 9000 || loss != nil {
		t.Fatalf("%d records remain: %v", len(got), loss)
	}
}

func TestARecordOfAnotherJournalInUsersDataIsNoEvidenceOfALoss(t *testing.T) {
	disk := vfs.NewMem()
	j, _, _ := reopen(t, disk, 0)
	appendAndFlush(t, j, []byte("first"))
	other := ring{Config: Config{Size: small.Size, Seed: 8}}
	forged, _ := other.appendHeader(make([]byte, PageSize-HeaderSize), header{offset: 2 * PageSize, flushed: 2 * PageSize}, xxh3.Hash(nil))
	torn, _, err := j.Append(forged)
	must(t, errors.Join(err, disk.Overwrite("/journal", []byte{0xff}, int64(torn+HeaderSize))))
	if _, got, loss := reopen(t, disk, 0); len(got) != 1 || loss != nil {
		t.Fatalf("%d records remain: %v", len(got), loss)
	}
}

func FuzzDamageInOneCopyLosesNoFlushedRecord(f *testing.F) {
	f.Add(false, uint16(0), []byte{1})
	f.Add(true, uint16(4100), bytes.Repeat([]byte{0xff}, 40))
	f.Fuzz(func(t *testing.T, second bool, at uint16, junk []byte) {
		disk := vfs.NewMem()
		j, _, _ := reopen(t, disk, 0)
		want := [][]byte{{1}, bytes.Repeat([]byte{2}, 5000), {}, {3}}
		for _, payload := range want {
			appendAndFlush(t, j, payload)
		}
		offset := uint64(at) % small.Size
		if junk = junk[:min(uint64(len(junk)), small.Size-offset)]; second {
			offset += small.Size
		}
		must(t, disk.Overwrite("/journal", junk, int64(offset)))
		if _, got, loss := reopen(t, disk, 0); loss != nil || !bytes.Equal(bytes.Join(got, []byte{0}), bytes.Join(want, []byte{0})) {
			t.Fatalf("%d records remain: %v", len(got), loss)
		}
	})
}
