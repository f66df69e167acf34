package trashcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// trashRow is the trash of a volume, or without Volume the trash of a pool's images.
type trashRow struct {
	Volume string `json:"volume,omitempty"`
	Pool   string `json:"pool"`
	report.TrashStatus
}

func (r *trashRow) name() string {
	if r.Volume == "" {
		return "images in pool " + r.Pool
	}
	return r.Volume
}

// TrashRows returns the state of the trash of each volume and of each pool's images.
func TrashRows(st *report.Status) []trashRow {
	rows := []trashRow{}
	for _, v := range st.Volumes {
		rows = append(rows, trashRow{v.Name, v.Pool, v.Trash})
	}
	for _, i := range st.Images {
		rows = append(rows, trashRow{"", i.Pool, i.Trash})
	}
	return rows
}

func entriesText(n uint64) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprint(n, " entries")
}

func deletionTime(t time.Time) string { return t.Local().Format(time.DateTime) }

// newTrashTable returns a table with a last column for the ID, which the buttons of the console need.
func newTrashTable(columns ...string) *table.Table {
	t := table.New(append(columns, "id")...)
	t.Columns[len(columns)].ConsoleOnly = true
	return t
}

func newTrashStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the retention and size of each trash",
		Long: `Shows the retention, the number of entries and the size of the trash of each
volume, and of the images in each pool that has had an image or a retention. The
size is the sum of the file sizes, including holes.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar trash status
  ashlar trash status -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			if inv.JSON {
				return command.PrintJSON(inv.Out, TrashRows(st))
			}
			t := table.New("trash of", "keep", "entries", "size").WithHidden("volume-name", "pool-name")
			for _, r := range TrashRows(st) {
				name, pool := table.Of(r.name()), r.Pool
				if r.Volume != "" {
					name, pool = table.Ref(table.Volume, r.Volume), ""
				}
				t.Add(name, command.TrashRetentionText(r.Retention), r.Entries, table.Size(r.Bytes), r.Volume, pool)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newTrashListCmd(inv *command.Invocation) *cobra.Command {
	var s trashSelection
	var images, volumes bool
	var limit uint32
	c := &cobra.Command{
		Use: "list [VOLUME:/PATH]", Short: "list deleted files, images or volumes",
		Long: `Lists the files and directories that were deleted at or below a path, newest
first. BY is the ID of the user who deleted the entry. Without an argument, the
command lists one volume after another.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar trash list main
  ashlar trash list main:/projects --since 1h
  ashlar trash list --images
  ashlar trash list --volumes`,
		Args: command.Args(0, 1), ValidArgsFunction: completeTrashVolumes(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if images && volumes || (images || volumes) && (len(a) > 0 || s.since+s.until != "") {
				return cmderr.Usagef("--images and --volumes cannot be combined with each other, a path, --since or --until")
			}
			if err := s.parseTimes(); err != nil {
				return err
			}
			return inv.Admin(func(conn *admin.Conn) error {
				switch {
				case images:
					return listDeletedImages(c.Context(), inv, conn)
				case volumes:
					return listDeletedVolumes(c.Context(), inv, conn)
				}
				return listDeletedFiles(c.Context(), inv, conn, &s, a, int(limit))
			})
		},
	}
	s.addTimeFlags(c)
	f := c.Flags()
	f.BoolVar(&images, "images", false, "list deleted images instead")
	f.BoolVar(&volumes, "volumes", false, "list deleted volumes instead")
	f.Uint32Var(&limit, "limit", 0, "list only this many of the newest files of each volume (default: all)")
	return c
}

func listDeletedFiles(ctx context.Context, inv *command.Invocation, conn *admin.Conn, s *trashSelection, paths []string, limit int) error {
	st, err := conn.Summary(ctx)
	if err != nil {
		return err
	}
	if len(paths) == 0 {
		for _, v := range st.Volumes {
			if v.Trash.Entries > 0 {
				paths = append(paths, v.Name)
			}
		}
	}
	type entry struct {
		Volume string `json:"volume"`
		admin.TrashEntry
	}
	all := []entry{}
	for _, path := range paths {
		f, err := s.filter(path)
		if err != nil {
			return err
		}
		list, err := conn.Trash(ctx, f, limit)
		if err != nil {
			return err
		}
		for _, e := range list {
			shown := console.File{Path: e.Path, Dir: e.Type == "directory", Owner: fmt.Sprint(e.Owner), Size: e.Size, Time: e.Deleted, ID: e.ID}
			if e.Damaged {
				shown.Mode = "damaged"
			}
			if !inv.Browses(shown) {
				all = append(all, entry{f.Volume, e})
			}
		}
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, all)
	}
	t := newTrashTable("deleted", "by", "type", "size", "path")
	for _, e := range all {
		if e.Damaged {
			e.Type = "damaged file"
		}
		t.Add(deletionTime(e.Deleted), uint64(e.DeletedBy), e.Type, table.Size(e.Size), e.Volume+":"+e.Path, e.ID)
	}
	inv.PrintTable(t)
	return nil
}

func listDeletedImages(ctx context.Context, inv *command.Invocation, conn *admin.Conn) error {
	list, err := conn.DeletedImages(ctx)
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, list)
	}
	t := newTrashTable("image", "deleted", "size", "snapshots", "data")
	for _, i := range list {
		data := "intact"
		if i.Damaged {
			data = "damaged"
		}
		t.Add(i.Path(), deletionTime(i.Deleted), table.Size(i.Size), i.Snapshots, data, i.ID)
	}
	inv.PrintTable(t)
	return nil
}

func listDeletedVolumes(ctx context.Context, inv *command.Invocation, conn *admin.Conn) error {
	list, err := conn.DeletedVolumes(ctx)
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, list)
	}
	t := newTrashTable("volume", "deleted", "pool", "inodes", "data")
	for _, v := range list {
		t.Add(v.Name, deletionTime(v.Deleted), table.Ref(table.Pool, v.Pool), v.Inodes, table.Size(v.Bytes), v.ID)
	}
	inv.PrintTable(t)
	return nil
}
