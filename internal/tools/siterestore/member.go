package siterestore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// The values of [MemberResult.State].
const (
	Restored   = "restored"
	Incomplete = "incomplete" // some files or objects of a volume are lost
	Lost       = "lost"       // the backup is missing or damaged
	Failed     = "failed"     // another attempt may succeed
)

// MemberResult is the outcome for one volume or image.
type MemberResult struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Problem string `json:"problem,omitempty"`
	// Earlier is set if an earlier command has restored the member.
	Earlier bool `json:"earlier,omitempty"`
	// The other fields describe only the work of this call.
	Bytes uint64 `json:"bytes"`
	stream.Restored
	Buckets []buckets.Result `json:"buckets,omitempty"`
}

// memberRestore is the restore of one volume or image.
type memberRestore struct {
	*Plan
	member   repository.Member
	progress func(bytes int)
	saved    memberRecord
	result   MemberResult
}

var (
	errNoBackup  = ashlar.E("", ashlar.Corrupt, "", errors.New("the job had not completed its first backup"))
	errOtherData = errors.New("it has data that was put there after its restore had failed; to restore it, move that data away; to keep it, add --accept-loss")
)

func (p *Plan) restoreMember(ctx context.Context, member repository.Member, progress func(int)) MemberResult {
	m := &memberRestore{Plan: p, member: member, progress: progress, result: MemberResult{Name: member.Name, State: Restored}}
	switch err := m.run(ctx); {
	case err != nil && m.saved.Step == stepDamaged:
		m.result.State, m.result.Problem = Lost, errorText(err)
	case err != nil:
		m.result.State, m.result.Problem = Failed, err.Error() // its hint is for `ashlar backup restore`
	case m.saved.Loss != "":
		m.result.State, m.result.Problem = Incomplete, m.saved.Loss
	}
	return m.result
}

func errorText(err error) string {
	return strings.TrimSuffix(strings.ReplaceAll(err.Error(), "\n", "; ")+"; "+cmderr.Hint(err), "; ")
}

func (m *memberRestore) save(ctx context.Context, s step) error {
	next := m.saved
	next.Step = s
	err := writeRecord(ctx, m.c, memberDocuments+m.member.Key, next)
	if err == nil {
		m.saved = next
	}
	return err
}

func (m *memberRestore) run(ctx context.Context) (err error) {
	if err := readRecord(ctx, m.c, memberDocuments+m.member.Key, &m.saved); err != nil {
		return err
	}
	if m.saved.Step == stepDone {
		return m.repeat(ctx)
	}
	if m.saved.Step == stepDamaged {
		switch used := m.hasData(ctx); {
		case used && !m.options.AcceptLoss: // any client may have written it
			return errOtherData
		case used:
			m.result.Warnings = []string{m.member.Name + " keeps the data that was put there after its restore had failed"}
			return m.save(ctx, stepDone)
		}
		m.saved.Step = ""
	}
	var rd *repository.Reader
	if err = errNoBackup; m.member.Backup != "" {
		rd, err = m.options.Repository.Member(m.member.Key).Read(ctx, m.member.Backup, repository.ReadOptions{Identities: m.options.Identities})
	}
	if errors.Is(err, ashlar.Corrupt) || errors.Is(err, ashlar.NotExist) {
		return errors.Join(err, m.save(ctx, stepDamaged))
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rd.Close()) }()
	src := m.observe(rd)
	if volume, ok := m.member.Volume(); ok {
		err = m.restoreVolume(ctx, src, volume)
	} else {
		err = m.restoreImage(ctx, src)
	}
	if err != nil {
		return err
	}
	return m.save(ctx, stepDone)
}

// observe counts the data of a stream.
func (m *memberRestore) observe(src stream.Source) stream.Source {
	return stream.Observe(src, func(r *stream.Record) {
		m.result.Bytes += uint64(len(r.Data))
		m.progress(len(r.Data))
	})
}

// hasData reports whether the member is known to have data. If not, the restore still overwrites nothing.
func (m *memberRestore) hasData(ctx context.Context) bool {
	if volume, ok := m.member.Volume(); ok {
		used, err := hasFiles(ctx, m.c, volume)
		return used && err == nil
	}
	_, err := m.c.Image(ctx, m.member.Name)
	return err == nil
}

func (m *memberRestore) restoreImage(ctx context.Context, src stream.Source) (err error) {
	if m.saved.Step != stepWritten {
		if m.result.Restored, err = stream.RestoreImage(ctx, m.c, src, m.member.Name); len(m.result.Lost) > 0 {
			return errors.Join(err, m.save(ctx, stepDamaged))
		} else if err != nil {
			return err
		}
		if err := m.save(ctx, stepWritten); err != nil {
			return err
		}
	}
	// RestoreImage has created this snapshot. No job would ever delete it.
	if err := m.c.DeleteImageSnapshot(ctx, m.member.Name+"@"+src.Header().To.Name); !errors.Is(err, ashlar.NotExist) {
		return err
	}
	return nil
}

func (m *memberRestore) restoreVolume(ctx context.Context, src stream.Source, volume string) (err error) {
	if m.saved.Step != stepWritten {
		if err := m.writeFiles(ctx, src, volume); err != nil {
			return err
		}
	}
	lost, err := m.readLost(ctx)
	if err != nil {
		return err
	}
	if m.saved.Loss == "" { // an interrupted command may have stored only the list
		m.addLostFiles(lost.paths())
	}
	return m.restoreBuckets(ctx, buckets.Options{Stream: src.Header()}, volume, lost)
}

func (m *memberRestore) restoreBuckets(ctx context.Context, o buckets.Options, volume string, lost lostList) (err error) {
	o.Configured = m.config.Buckets()
	if !m.options.AcceptLoss {
		o.Lost = lost.paths()
	}
	if m.result.Buckets, err = buckets.Restore(ctx, m.c, volume, "/", o); err != nil {
		return err
	}
	for _, b := range m.result.Buckets {
		if b.Problem != "" {
			m.addLoss("bucket " + b.Name + ": " + b.Problem)
		}
	}
	return nil
}

func (m *memberRestore) writeFiles(ctx context.Context, src stream.Source, volume string) (err error) {
	if _, err = m.c.VolumeID(ctx, volume); errors.Is(err, ashlar.NotExist) { // the configuration is older than the volume
		err = m.c.Admin().CreateVolume(ctx, volume, admin.VolumeOptions{})
	}
	if err != nil {
		return err
	}
	wasSent := m.saved.Step == stepSent
	m.result.Restored, err = stream.RestoreVolume(ctx, m.c, src, volume, "/", stream.RestoreOptions{
		Resume: true, Pools: m.config.DirectoryPools(volume), RecordLost: func(lost []stream.LostEntry) error { return m.recordLost(ctx, lost) },
	})
	switch {
	case wasSent && errors.Is(err, ashlar.NotEmpty): // only a complete restore removes its journal
		m.result.Warnings = append(m.result.Warnings, fmt.Sprintf(
			"the restore of volume %s was interrupted at its very end; check the attributes of its root, and look for files named *.damaged-*", volume))
	case err != nil && len(m.result.Lost) == 0:
		return err
	}
	return m.save(ctx, stepWritten)
}

func (m *memberRestore) addLoss(text string) {
	m.saved.Loss = fmt.Sprintf("%.4096s", strings.TrimPrefix(m.saved.Loss+"; "+text, "; "))
}
