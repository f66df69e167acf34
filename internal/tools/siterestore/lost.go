package siterestore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A repetition restores the files that a volume has lost. It needs their list, because clients may have
// deleted other files since.

const (
	// lostDocuments, followed by KEY/NUMBER, names a part of the list of a member.
	lostDocuments = "backup-restore/lost/"
	// lostShown is how many lost files the summary of a volume names.
	lostShown = 5
)

// lostList has the parts of a list, by the names of their records.
type lostList map[string][]stream.LostEntry

func (l lostList) entries() (all []stream.LostEntry) {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		all = append(all, l[name]...)
	}
	return all
}

func (l lostList) paths() (paths []string) {
	for _, e := range l.entries() {
		paths = append(paths, string(e.Path))
	}
	return paths
}

func (m *memberRestore) lostPart(number int) string {
	return fmt.Sprintf("%s%s/%06d", lostDocuments, m.member.Key, number)
}

// readLost reads the parts one by one, because a long listing starts again whenever any record changes.
func (m *memberRestore) readLost(ctx context.Context) (lostList, error) {
	if m.saved.LostParts == 0 {
		return m.listLost(ctx)
	}
	list := lostList{}
	for i := range m.saved.LostParts {
		var part []stream.LostEntry
		if err := readRecord(ctx, m.c, m.lostPart(i), &part); err != nil {
			return nil, err
		} else if len(part) > 0 {
			list[m.lostPart(i)] = part
		}
	}
	return list, nil
}

func (m *memberRestore) listLost(ctx context.Context) (lostList, error) {
	docs, _, err := m.c.Documents(ctx, lostDocuments+m.member.Key+"/")
	list := lostList{}
	for i := 0; i < len(docs) && err == nil; i++ {
		var part []stream.LostEntry
		err = state.Decode(docs[i], &part)
		list[docs[i].Name] = part
	}
	return list, err
}

func (m *memberRestore) writeLost(ctx context.Context, list lostList) (err error) {
	for name, part := range list {
		if len(part) > 0 {
			err = writeRecord(ctx, m.c, name, part)
		} else {
			err = state.Remove(ctx, m.c, "restore the site", "", name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordLost stores the list of a volume's lost files and their summary. It replaces the list of an interrupted command.
func (m *memberRestore) recordLost(ctx context.Context, lost []stream.LostEntry) error {
	list, err := m.listLost(ctx)
	if err != nil {
		return err
	}
	for name := range list {
		list[name] = nil
	}
	m.saved.Loss, m.saved.LostParts = "", 0
	if slices.ContainsFunc(lost, func(e stream.LostEntry) bool { return len(e.Path) > wire.DocumentMax/4 }) {
		m.addLoss(fmt.Sprintf("lost files: %d, which this command cannot retry, because a path is too long; "+
			"restore them with `ashlar backup restore --source`, and then add --accept-loss", len(lost)))
		lost = nil
	}
	name, size := "", wire.DocumentMax
	for _, e := range lost {
		if size > wire.DocumentMax/4 { // the rest is for the last entry, and for the encoding
			name, size = m.lostPart(m.saved.LostParts), 0
			m.saved.LostParts++
		}
		list[name], size = append(list[name], e), size+len(e.Path)+len(e.Salvaged)+32
	}
	m.addLostFiles(list.paths())
	if err := m.writeLost(ctx, list); err != nil {
		return err
	}
	return m.save(ctx, stepSent)
}

func (m *memberRestore) addLostFiles(paths []string) {
	var shown []string
	for _, p := range paths[:min(len(paths), lostShown)] {
		shown = append(shown, fmt.Sprintf("%.200s", p))
	}
	if len(paths) > 0 {
		m.addLoss(fmt.Sprintf("lost files: %d, including %s", len(paths), strings.Join(shown, ", ")))
	}
}

// retryLost restores the listed files of a volume that an earlier command has restored otherwise.
func (m *memberRestore) retryLost(ctx context.Context, list lostList) (err error) {
	volume, _ := m.member.Volume()
	rd, err := m.options.Repository.Member(m.member.Key).Read(ctx, m.member.Backup, repository.ReadOptions{Identities: m.options.Identities, Files: list.paths()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rd.Close()) }()
	complete, lost, err := stream.RestoreLost(ctx, m.c, m.observe(rd), volume, list.entries())
	if err != nil {
		return err
	}
	for name, part := range list {
		list[name] = slices.DeleteFunc(part, func(e stream.LostEntry) bool { return complete[string(e.Path)] })
	}
	o := buckets.Options{Stream: rd.Header(), OnlyRestored: m.record.hasBegunServices()}
	if o.Recreated, err = m.recreatedBuckets(ctx); err != nil {
		return err
	}
	before := m.saved.Loss
	m.result.Lost, m.saved.Loss = lost, ""
	m.addLostFiles(list.paths())
	if err := m.restoreBuckets(ctx, o, volume, list); err != nil {
		m.saved.Loss = before
		return err
	}
	if err := m.save(ctx, stepDone); err != nil {
		return err
	}
	return m.writeLost(ctx, list)
}

// recordBucket notes that the configuration has created a bucket, so that a retry can still import its versions.
func (r *restore) recordBucket(ctx context.Context, name string) {
	b, err := admin.ReadBucket(ctx, r.c, name)
	if err == nil {
		err = writeRecord(ctx, r.c, bucketDocuments+name, b.ID)
	}
	if err != nil {
		r.Warn(fmt.Sprintf("cannot record the new bucket %s, so a repetition will not import its lost versions and locks: %v", name, err))
	}
}

// recreatedBuckets returns the IDs that recordBucket has noted, by name.
func (m *memberRestore) recreatedBuckets(ctx context.Context) (map[string]uint64, error) {
	docs, _, err := m.c.Documents(ctx, bucketDocuments)
	ids := map[string]uint64{}
	for i := 0; i < len(docs) && err == nil; i++ {
		var id uint64
		err = state.Decode(docs[i], &id)
		ids[strings.TrimPrefix(docs[i].Name, bucketDocuments)] = id
	}
	return ids, err
}

// repeat handles a member that an earlier command has restored. The member stays usable if the retry fails.
func (m *memberRestore) repeat(ctx context.Context) error {
	list, err := m.readLost(ctx)
	if m.result.Earlier = len(list) == 0; err != nil || m.result.Earlier {
		return err
	}
	if err := m.retryLost(ctx, list); err != nil {
		m.addLoss("cannot retry the lost files: " + ashlar.Escaped(err.Error()))
	}
	return nil
}
