package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// IncludePools sets [Header.Pools] to the present assignments, because a snapshot has none. Call it before Header.
func (s *VolumeSource) IncludePools(ctx context.Context) error {
	v, err := s.c.Volume(ctx, s.header.Name)
	if err != nil {
		return err
	}
	list, err := v.WithContext(ctx).DirectoryPools()
	if err != nil {
		return err
	}
	s.header.Pools = map[ashlar.Inode]string{}
	for _, d := range list {
		switch ino, err := s.findLive(ctx, client.Clean(d.Path)); {
		case d.Path == "" || isAbsent(err) || errors.Is(err, ashlar.NotDir):
			s.warnings = append(s.warnings, fmt.Sprintf("an assignment of pool %s is left out, because its directory has just moved or its path is too long", d.Pool))
		case err != nil:
			return err
		default:
			s.header.Pools[ino&inodeMask] = d.Pool
		}
	}
	return nil
}

// findLive returns the inode at a path of the live volume. It takes no leases, for which clients would have to wait.
func (s *VolumeSource) findLive(ctx context.Context, path string) (ashlar.Inode, error) {
	ino := s.fs.Root()
	for name := range strings.SplitSeq(path, "/") {
		var e wire.Entry
		if err := s.fs.Do(ctx, superuser, &wire.Lookup{Parent: ino, Name: name}, &e); err != nil {
			return 0, err
		}
		ino = e.Attr.Inode
	}
	return ino, nil
}

// poolAssigner gives restored directories their pools, before their files are created.
type poolAssigner struct {
	byPath  map[string]string       // see [RestoreOptions.Pools]
	byInode map[ashlar.Inode]string // see [Header.Pools]

	mu       sync.Mutex
	problems map[string]string // the first one of each pool
	assigned map[string]bool   // the pools that directories have got
}

func newPoolAssigner(h Header, o RestoreOptions) *poolAssigner {
	if o.Pools != nil {
		return &poolAssigner{byPath: o.Pools, assigned: map[string]bool{}}
	}
	return &poolAssigner{byInode: h.Pools, problems: map[string]string{}, assigned: map[string]bool{}}
}

// assign handles the directory that has a path in the target, and an inode in the stream. A pool of the
// stream that the cluster refuses causes only a warning, so that it cannot prevent the restore.
func (p *poolAssigner) assign(ctx context.Context, n *volumeNode, dir string, source ashlar.Inode) error {
	pool, required := p.byPath[dir]
	if !required {
		pool = p.byInode[source]
	}
	if pool == "" {
		return nil
	}
	err := n.fs.Do(ctx, superuser, &wire.AssignPool{Inode: n.inode, Pool: pool}, &wire.Empty{})
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.assigned[pool] = true
		return nil
	}
	refusals := []ashlar.Kind{ashlar.NotExist, ashlar.Permission, ashlar.NotOwner}
	if required || !slices.Contains(refusals, ashlar.KindOf(err)) {
		return err
	}
	p.notef(pool, "cannot assign pool %s to directories such as %s, so their files may have fewer replicas: %v", pool, dir, err)
	return nil
}

// checkTarget warns if a part of a backup goes into a directory with another pool than it had.
func (p *poolAssigner) checkTarget(v *client.Volume, dir string, h Header) error {
	var original string
	for at := h.Path; original == "" && h.Ancestors[at] != nil; at = path.Dir(at) {
		original = p.byInode[h.Ancestors[at].Inode]
	}
	if original == "" {
		return nil
	}
	present, err := v.PoolOf(dir)
	if err == nil && present.Pool != original {
		p.notef(original, "the target uses pool %s, but the original directory used pool %s, so the files may have fewer replicas", present.Pool, original)
	}
	return err
}

// replicaWarnings warns if a finished restore into dir has used a pool with fewer replicas than another pool.
// A backup lacks the pools of files, so any file may have been in that other pool.
func (p *poolAssigner) replicaWarnings(ctx context.Context, c *client.Client, v *client.Volume, dir string) []string {
	target, poolErr := v.PoolOf(dir)
	st, err := c.Admin().Summary(ctx)
	if err = cmp.Or(poolErr, err); err != nil {
		return []string{"cannot check the replicas of the restored files: " + ashlar.Escaped(err.Error())}
	}
	byReplicas := func(a, b report.PoolStatus) int { return cmp.Compare(a.Replicas, b.Replicas) }
	used := slices.DeleteFunc(slices.Clone(st.Pools), func(x report.PoolStatus) bool { return x.Name != target.Pool && !p.assigned[x.Name] })
	if len(used) == 0 {
		return nil
	}
	least, most := slices.MinFunc(used, byReplicas), slices.MaxFunc(st.Pools, byReplicas)
	if least.Replicas == most.Replicas {
		return nil
	}
	return []string{fmt.Sprintf("restored files get their directory's pool, such as %s (replicas: %d); a file that had kept pool %s (replicas: %d) "+
		"after a move or a change of pools may now have fewer replicas; check such files with `ashlar fs info`", least.Name, least.Replicas, most.Name, most.Replicas)}
}

func (p *poolAssigner) notef(pool, format string, a ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.problems[pool] == "" {
		p.problems[pool] = ashlar.Escaped(fmt.Sprintf(format, a...))
	}
}

func (p *poolAssigner) warnings() []string { return slices.Sorted(maps.Values(p.problems)) }
