package stream

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"path"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// journalPrefix starts the name of the file that marks a directory as the target of an unfinished restore.
const journalPrefix = wire.RestoreTempPrefix

// journalMax limits the part of a journal that a restore reads.
const journalMax = 1 << 30

// journal records how far a restore has come, and which files it has lost. Its file has one line for
// each checkpoint. Only a stream from a backup can be resumed, so other streams have no file.
type journal struct {
	name         string
	file         node
	size         uint64
	isSingleFile bool
	// resumed is set if the target may have entries from an interrupted restore.
	resumed bool
	start   Position        // the last checkpoint of that restore
	wasLost map[string]bool // the paths that it had lost until then
	audit   audit

	mu    sync.Mutex
	lost  []LostFile
	saved int // the number of lost files that the file has
}

// checkpoint is a line of a journal.
type checkpoint struct {
	Next Position    `json:"next"`           // all earlier records are durable
	Lost [][3][]byte `json:"lost,omitempty"` // the fields of each LostFile since the last checkpoint
}

func journalName(h Header) string { return journalPrefix + h.Backup + "." + h.Numbering }

// openJournal makes sure that a directory is empty, or that o.Resume allows the restore that has begun
// in it to continue. target is the directory's name for messages. The caller must close the journal.
func openJournal(ctx context.Context, h Header, dir node, target string, o RestoreOptions) (*journal, error) {
	j := &journal{name: journalName(h), isSingleFile: h.File != "", wasLost: map[string]bool{}, audit: audit{seed: maphash.MakeSeed()}}
	file := &Record{Kind: Create, Type: ashlar.TypeFile, Name: j.name}
	_, err := dir.stat(ctx, j.name)
	switch j.resumed = err == nil && h.Numbering != ""; {
	case j.resumed && !o.Resume:
		return nil, cmderr.Hintf(errNotEmpty(target), "it has an unfinished restore of this backup; to continue that restore, add --resume")
	case j.resumed:
		j.file, err = dir.open(ctx, file)
	case err == nil || isMissing(err):
		if err = checkEmpty(ctx, dir, target); err == nil && h.Numbering != "" {
			j.file, err = dir.create(ctx, file)
		}
	}
	if err != nil || j.file == nil {
		return j, err
	}
	var text []byte
	if j.resumed { // even an empty journal makes the restore replace files
		err = j.file.checkOwner(ctx)
	}
	if err == nil {
		text, err = j.file.claim(ctx)
	}
	if err == nil {
		j.parse(text)
		err = j.file.sync(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot use %s: %w", path.Join(target, j.name), err), j.close(ctx))
	}
	return j, nil
}

var (
	errOtherOwner   = errors.New("it belongs to another user; resume the restore as that user, or choose another target")
	errOtherRestore = ashlar.E("", ashlar.Busy, "", errors.New("another restore into this directory is running"))
)

func errNotEmpty(target string) error {
	return ashlar.E("restore", ashlar.NotEmpty, target, errors.New("the directory is not empty; restore into a new directory"))
}

func checkEmpty(ctx context.Context, dir node, target string) error {
	names, err := dir.names(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		if backup, _, _ := strings.Cut(strings.TrimPrefix(name, journalPrefix), "."); IsUnfinished(name) {
			return cmderr.Hintf(errNotEmpty(target), "it has an unfinished restore of backup %s; to continue that restore, give its --path if it had one, and add --backup %[1]s --resume", backup)
		}
	}
	return errNotEmpty(target)
}

// parse reads the checkpoints of a journal. It skips the lines that a crash has torn.
func (j *journal) parse(text []byte) {
	for line := range bytes.Lines(text) {
		var c checkpoint
		if json.Unmarshal(line, &c) != nil {
			continue
		}
		j.start = c.Next
		for _, f := range c.Lost {
			j.lost, j.wasLost[string(f[0])] = append(j.lost, LostFile{ashlar.Name(f[0]), string(f[1]), ashlar.Name(f[2])}), true
		}
	}
	j.size, j.saved = uint64(len(text)), len(j.lost)
}

func (j *journal) resumable() bool { return j.file != nil }

// save appends a checkpoint. No task may be running.
func (j *journal) save(ctx context.Context, next Position) error {
	c := checkpoint{Next: next}
	for _, f := range j.lost[j.saved:] {
		c.Lost = append(c.Lost, [3][]byte{[]byte(f.Path), []byte(f.Problem), []byte(f.Salvaged)})
	}
	line, err := json.Marshal(c)
	if err != nil {
		return err
	}
	line = append([]byte{'\n'}, line...) // which also ends a torn line
	if err := j.file.write(ctx, &Record{Kind: Data, Offset: j.size, Size: uint64(len(line)), Data: line}); err != nil {
		return err
	}
	j.size, j.saved = j.size+uint64(len(line)), len(j.lost)
	return j.file.sync(ctx)
}

func (j *journal) close(ctx context.Context) error {
	if j.file == nil {
		return nil
	}
	return j.file.close(ctx)
}

// lose records a file that the restore cannot complete. The paths start at the target, without a slash.
func (j *journal) lose(path, problem, salvaged string) {
	if j.wasLost["/"+path] {
		return
	}
	if salvaged != "" {
		salvaged = "/" + salvaged
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lost = append(j.lost, LostFile{ashlar.Name("/" + path), problem, ashlar.Name(salvaged)})
}

// refusal is the error of an entry that the target cannot have. The restore continues without it.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// tolerate turns a refusal into a lost file.
func (j *journal) tolerate(dir *directory, name string, err error) error {
	if _, refused := errors.AsType[refusal](err); !refused {
		return err
	}
	j.lose(path.Join(dir.path, name), err.Error(), "")
	return nil
}

// ownership reports whether an existing entry has nothing that the stream lacks, so that a restore may replace it.
type ownership func(stamp) (bool, error)

// create makes the entry of a record, or reuses the directory from an interrupted restore. It returns nil if the
// entry or its directory is lost. final is the name that the entry gets in the end.
func (j *journal) create(ctx context.Context, dir *directory, final string, r *Record, isOwn ownership) (n node, err error) {
	if dir.node == nil || j.wasLost["/"+path.Join(dir.path, final)] {
		return nil, nil
	}
	create := func() error {
		if n, err = dir.node.create(ctx, r); j.resumed && r.Type == ashlar.TypeDir && isExisting(err) {
			n, err = dir.node.open(ctx, r)
		}
		return err
	}
	if err := j.replace(ctx, dir, r.Name, isOwn, create); err != nil {
		return nil, j.tolerate(dir, final, err)
	}
	return n, nil
}

// replace calls create. If an interrupted restore has made the name after its last checkpoint, that
// file may be incomplete. replace then deletes it, and calls create again.
func (j *journal) replace(ctx context.Context, dir *directory, name string, isOwn ownership, create func() error) error {
	if err := create(); !j.resumed || !isExisting(err) {
		return err
	}
	have, err := dir.node.stat(ctx, name)
	if err != nil {
		return err
	}
	if own, err := isOwn(have); err != nil {
		return err
	} else if !own {
		return refusal{errors.New(problemChanged)}
	}
	if err := dir.node.remove(ctx, name, false); err != nil {
		return err
	}
	return create()
}

// finished adds an entry to the audit. below is as in [audit.add].
func (j *journal) finished(ctx context.Context, dir *directory, name string, below uint64) error {
	s, err := dir.node.stat(ctx, name)
	if err == nil {
		j.audit.add(dir, name, s, below)
	}
	return err
}

// checkRestored makes sure that a file is as the interrupted restore has left it.
func (j *journal) checkRestored(ctx context.Context, dir *directory, name string, want stamp) error {
	p := path.Join(dir.path, name)
	if j.wasLost["/"+p] {
		return nil
	}
	switch have, err := dir.node.stat(ctx, name); {
	case isMissing(err):
		j.lose(p, "it was deleted or moved after the interrupted restore had written it", "")
	case err != nil:
		return err
	case !dir.node.keeps(have, want):
		j.lose(p, problemChanged, "")
	default:
		j.audit.add(dir, name, have, 0)
	}
	return nil
}

func isMissing(err error) bool {
	return errors.Is(err, ashlar.NotExist) || errors.Is(err, fs.ErrNotExist)
}

func isExisting(err error) bool { return errors.Is(err, ashlar.Exist) || errors.Is(err, fs.ErrExist) }
