package inspect

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

const (
	// catalogLogMax is the largest log or inventory that is read: some 100 million chunks.
	catalogLogMax = 8 << 30
	catalogCache  = 8 << 20
	catalogAdvice = "no data is lost, because the node restores the catalog from its mirror or from the chunk files"
)

var uuidPattern = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

func readCatalogLog(x *file, r *Report) { readChunkList(x, r, chunkstore.CatalogMagic) }
func readInventory(x *file, r *Report)  { readChunkList(x, r, chunkstore.InventoryMagic) }

func readChunkList(x *file, r *Report, magic header.Magic) {
	v, err := chunkstore.ReadCatalogLogFile(x.b, magic, x.name)
	if err != nil {
		r.fail(err)
		return
	}
	r.headerCluster(x.b)
	r.field("records", "%d", v.Records)
	r.field("chunks", "%d", len(v.Chunks))
	if v.Damaged {
		r.damage("records are damaged or were partly written at a power loss; %s", catalogAdvice)
	}
	if _, err := x.o.FS.Stat(path.Join(path.Dir(x.name), chunkstore.CatalogName)); v.HasTables && err != nil {
		r.note("the catalog's tables are not on this disk: they are in the directory of the setting disk.catalog, or the node rebuilds them")
	}
	if x.o.Entries {
		for _, e := range v.Chunks {
			r.Entries = append(r.Entries, describeEntry(e))
		}
	}
}

func describeEntry(e chunkstore.CatalogEntry) string {
	text := fmt.Sprintf("%v: %d bytes", e.Key, e.Bytes)
	if e.Changed != 0 {
		text += fmt.Sprintf(", changed in epoch %d", e.Changed)
	}
	if !e.Modified.IsZero() {
		text += ", written at " + e.Modified.UTC().Format(time.RFC3339)
	}
	return text
}

// catalogTables looks at the tables of a catalog as one thing. They are in a directory of their disk,
// or in one that is named after the disk's UUID.
func (w *Walker) catalogTables(ctx context.Context, dir string, names []string) (done bool) {
	base := strings.TrimSuffix(path.Base(dir), chunkstore.MirrorSuffix)
	var log *chunkstore.CatalogLogFile
	if base == chunkstore.CatalogName {
		if b, err := ReadFile(w.FS, path.Join(path.Dir(dir), chunkstore.CatalogLogName), catalogLogMax); err == nil {
			log, _ = chunkstore.ReadCatalogLogFile(b, chunkstore.CatalogMagic, "") // the log has its own report
		}
	}
	manifest := slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, "MANIFEST-") })
	if done = log != nil || manifest && (base == chunkstore.CatalogName || uuidPattern.MatchString(base)); done {
		w.readCatalogTables(ctx, dir, log)
	}
	return done
}

func (w *Walker) readCatalogTables(ctx context.Context, dir string, log *chunkstore.CatalogLogFile) {
	r := &Report{Path: dir, Kind: "catalog tables", Status: OK}
	defer w.report(r, 0)
	if log != nil && !log.HasTables {
		r.note("the tables are left over from an interrupted operation, and are not used")
		return
	}
	chunks := 0
	deletions, err := chunkstore.ReadCatalogTables(pebbleenv.NewEngine(catalogCache), w.FS, dir, log, func(e chunkstore.CatalogEntry) bool {
		if chunks++; w.Entries {
			r.Entries = append(r.Entries, describeEntry(e))
		}
		return ctx.Err() == nil
	})
	if errors.Is(err, chunkstore.ErrTablesIncomplete) {
		r.note("the tables are an unfinished copy, and are not used")
		return
	} else if err != nil {
		r.damage("%v; %s", err, catalogAdvice)
		return
	}
	r.field("chunks", "%d", chunks)
	r.field("deletions", "%d", deletions)
}
