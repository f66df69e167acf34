package usage

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// query is a valid request.
type query struct {
	by     report.UsageView
	volume ashlar.VolumeID // 0 for all
	dir    ashlar.Inode
	limit  int
}

// resolve checks a request, and finds its directory in the current metadata.
func resolve(tx meta.Tx, m *wire.GetUsage) (*query, error) {
	q := &query{by: report.UsageView(m.By), limit: int(min(cmp.Or(m.Limit, report.UsageEntriesMax), report.UsageEntriesMax))}
	name := path.Clean("/" + m.Path)
	invalid := func(why string) (*query, error) { return nil, ashlar.E("usage", ashlar.Invalid, "", errors.New(why)) }
	switch {
	case views[q.by] == nil:
		return invalid(fmt.Sprintf("unknown view %q", m.By))
	case m.Volume == "" && name != "/":
		return invalid("the path needs a volume")
	case m.Volume == "":
		return q, nil
	case q.by == report.UsageByImage:
		return invalid("images are not in a volume: leave out the volume")
	case q.by != report.UsageByDirectory && name != "/":
		return invalid(fmt.Sprintf("the usage by %s is known only for whole volumes: write %s:/", q.by, m.Volume))
	}
	id, ok, err := key.LoadNumber(tx, key.VolumeName(m.Volume))
	if err != nil {
		return nil, err
	}
	if _, hidden := ashlar.ImagePool(m.Volume); !ok || hidden {
		return nil, ashlar.E("volume", ashlar.NotExist, m.Volume, nil)
	}
	var v namespace.Volume
	q.volume = ashlar.VolumeID(id)
	if _, err := key.Load(tx, key.Volume(q.volume), &v); err != nil {
		return nil, err
	}
	q.dir = v.Root
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' }) {
		var d namespace.Dentry
		switch ok, err := key.Load(tx, key.Dentry(q.dir, part), &d); {
		case err != nil:
			return nil, err
		case !ok:
			return nil, ashlar.E("usage", ashlar.NotExist, m.Volume+":"+name, nil)
		case wire.InSnapshot(d.Inode):
			return invalid(fmt.Sprintf("the directories of a snapshot are not measured: run `ashlar usage %s --by snapshot`", m.Volume))
		case d.Type != ashlar.TypeDir:
			return nil, ashlar.E("usage", ashlar.NotDir, m.Volume+":"+name, nil)
		}
		q.dir = d.Inode
	}
	return q, nil
}
