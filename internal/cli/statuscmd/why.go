package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// whyNouns has the kinds of objects other than paths. Each takes one name.
var whyNouns = map[string]func(context.Context, *why, string) error{
	"pg": whyGroup, "disk": whyDisk, "node": whyNode, "image": whyImage,
}

const whyUsage = "specify VOLUME:/PATH, a path on a mounted volume, image NAME, pg NUMBER, disk NUMBER or node NAME; or use --if-lost alone to check all data"

type whyOptions struct {
	lost   []string
	groups bool
}

// NewWhy returns `ashlar why`.
func NewWhy(inv *command.Invocation) *cobra.Command {
	var o whyOptions
	c := &cobra.Command{
		Use:   "why [VOLUME:/PATH | PATH | POOL/IMAGE | image NAME | pg NUMBER | disk NUMBER | node NAME]",
		Short: "explain where data is stored and what a failure would affect",
		Long: `Shows where the data of a file, image, placement group (pg), disk or node is
stored. For up to ten groups that need attention, it lists the replicas, their
states and the primary. If data is being copied, it shows the amount left and
the reason, such as a failed node, a drain or rebalancing. It needs an
administrator's key.

PATH is a path on a mounted volume. If a local file has the name of an image,
write "image POOL/IMAGE".

--if-lost simulates the failure of a node or disk and changes nothing. Repeat
the flag to simulate several failures at once. The command reports how many
groups would become unavailable, be left with one replica or be lost, and
whether the masters would keep their quorum. It does the same for the shard sets
of cold tiers. Replicas and shards that are known to be missing, damaged or
incomplete do not count as a copy. Without an argument, --if-lost checks all
data.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar why main:/video.mp4
  ashlar why default/disk1
  ashlar why pg 12
  ashlar why disk 3 --groups
  ashlar why --if-lost n2 --if-lost 5
  ashlar why /mnt/main/video.mp4 --if-lost n1 -json`,
		Args:              command.Args(0, 2),
		ValidArgsFunction: inv.CompleteWhy,
		RunE:              func(c *cobra.Command, a []string) error { return runWhy(c.Context(), inv, o, a) },
	}
	c.Flags().StringSliceVar(&o.lost, "if-lost", nil, "simulate the failure of this node (by name) or disk (by number)")
	c.Flags().BoolVar(&o.groups, "groups", false, "list every placement group")
	return c
}

// why is one question.
type why struct {
	inv *command.Invocation
	o   whyOptions
	q   admin.ExplainQuery // what is supposed lost
}

func runWhy(ctx context.Context, inv *command.Invocation, o whyOptions, a []string) error {
	w := &why{inv: inv, o: o}
	for _, l := range o.lost {
		if n, err := strconv.ParseUint(l, 10, 32); err == nil && n > 0 {
			w.q.LostDisks = append(w.q.LostDisks, ashlar.DiskID(n))
			continue
		}
		if !config.ValidName(l) {
			return cmderr.Usagef("invalid --if-lost %q: give a node name or a disk number", l)
		}
		w.q.LostNodes = append(w.q.LostNodes, l)
	}
	if len(w.q.LostNodes) > admin.ExplainLostMax || len(w.q.LostDisks) > admin.ExplainLostMax {
		return cmderr.Usagef("--if-lost accepts at most %d nodes and %d disks", admin.ExplainLostMax, admin.ExplainLostMax)
	}
	switch {
	case len(a) == 0 && len(o.lost) == 0:
		return cmderr.Usagef("%s", whyUsage)
	case len(a) == 0:
		return whyAll(ctx, w)
	case len(a) == 2:
		ask, ok := whyNouns[a[0]]
		if !ok {
			return cmderr.Usagef("unknown object type %q; %s", a[0], whyUsage)
		}
		return ask(ctx, w, a[1])
	}
	if _, ok := whyNouns[a[0]]; ok {
		return cmderr.Usagef("the name or number after %q is missing; %s", a[0], whyUsage)
	}
	if _, err := os.Lstat(a[0]); err != nil && strings.Count(a[0], "/") == 1 && !strings.ContainsAny(a[0][:1]+a[0][len(a[0])-1:], "/.") && !strings.Contains(a[0], ":") {
		return whyImage(ctx, w, a[0])
	}
	return whyPath(ctx, w, a[0])
}

// NeedWhyNoun refuses a name without a noun. runWhy would look for a local file of that name.
func NeedWhyNoun(a []string) error {
	if len(a) == 1 && whyNouns[a[0]] == nil {
		return cmderr.Usagef("specify the type of %q: node, disk, pg or image", a[0])
	}
	return nil
}

// whyImage explains where the data of an image is.
func whyImage(ctx context.Context, w *why, name string) error {
	var info *client.Info
	err := imagecmd.WithImages(ctx, w.inv, func(c *client.Client) error {
		i, err := c.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
		if err != nil {
			return err
		}
		info, err = i.Where(ctx)
		return errors.Join(err, i.Close(ctx))
	})
	if err != nil {
		return err
	}
	return w.file(ctx, name, info)
}

// explain sends a query, together with the losses of --if-lost.
func (w *why) explain(ctx context.Context, q admin.ExplainQuery) (e *report.Explanation, err error) {
	q.LostNodes, q.LostDisks = w.q.LostNodes, w.q.LostDisks
	err = w.inv.Admin(func(a *admin.Conn) error {
		e, err = a.Explain(ctx, q)
		return err
	})
	return e, err
}

func whyAll(ctx context.Context, w *why) error {
	e, err := w.explain(ctx, admin.ExplainQuery{})
	if err != nil || w.inv.JSON {
		return w.answer(e, err)
	}
	w.printGroups(e)
	w.printLost(e)
	return nil
}

// answer prints an explanation as JSON, or returns the error.
func (w *why) answer(v any, err error) error {
	if err != nil {
		return err
	}
	return command.PrintJSON(w.inv.Out, v)
}

func whyGroup(ctx context.Context, w *why, arg string) error {
	n, err := strconv.ParseUint(arg, 10, 32)
	if err != nil || n == 0 {
		return cmderr.Usagef("%q is not a placement group number; `ashlar status --groups` lists them", arg)
	}
	e, err := w.explain(ctx, admin.ExplainQuery{Groups: []ashlar.PGID{ashlar.PGID(n)}})
	if err != nil || w.inv.JSON {
		return w.answer(e, err)
	}
	w.o.groups = true
	w.printGroups(e)
	w.printLost(e)
	return nil
}

func whyDisk(ctx context.Context, w *why, arg string) error {
	id, err := clustercmd.ParseDisk(arg)
	if err != nil {
		return err
	}
	e, err := w.explain(ctx, admin.ExplainQuery{Disk: id})
	if err != nil || w.inv.JSON {
		return w.answer(e, err)
	}
	for _, d := range e.Disks {
		if d.ID == uint32(id) {
			w.printDisk(e, &d)
		}
	}
	w.printGroups(e)
	w.printLost(e)
	return nil
}

func whyNode(ctx context.Context, w *why, arg string) error {
	if arg == "" || len(arg) > ashlar.NameMax {
		return cmderr.Usagef("%q is not a valid node name; `ashlar node list` lists the nodes", arg)
	}
	e, err := w.explain(ctx, admin.ExplainQuery{Node: arg})
	if err != nil || w.inv.JSON {
		return w.answer(e, err)
	}
	w.printNode(e, arg)
	w.printGroups(e)
	w.printLost(e)
	return nil
}

// fileWhy is the JSON output for a file.
type fileWhy struct {
	Path      ashlar.Name  `json:"path"`
	Inode     ashlar.Inode `json:"inode"`
	Type      string       `json:"type"`
	Size      uint64       `json:"size"`
	Layer     uint64       `json:"layer"`
	Gen       uint64       `json:"generation"`
	ChunkSize uint32       `json:"chunk_size"`
	Width     int          `json:"stripe_width"`
	Ranges    []rangeWhy   `json:"ranges"` // by placement group
	*report.Explanation
}

// typeWords names the file types.
var typeWords = map[ashlar.FileType]string{
	ashlar.TypeFile: "file", ashlar.TypeDir: "directory", ashlar.TypeSymlink: "symbolic link", ashlar.TypeFIFO: "fifo",
	ashlar.TypeChar: "character device", ashlar.TypeBlock: "block device", ashlar.TypeSocket: "socket",
}

// rangeWhy is the part of a file that one group stores.
type rangeWhy struct {
	Group  ashlar.PGID `json:"group"`
	Chunks string      `json:"chunks"` // "0-3,8"
	Bytes  uint64      `json:"bytes"`
}

func whyPath(ctx context.Context, w *why, arg string) error {
	text, err := w.inv.Locate(arg, whyUsage)
	if err != nil {
		return err
	}
	var info *client.Info
	err = w.inv.AtPath(ctx, text, func(v *client.Volume, r command.VolumePath) (err error) {
		info, err = v.Info(r.Name)
		return cmderr.Hintf(err, "`ashlar fs ls %s` lists the volume's files", command.OrWord(r.Volume, "VOLUME")+":/")
	})
	if err != nil {
		return err
	}
	return w.file(ctx, arg, info)
}

// file explains where the data of a file or image is.
func (w *why) file(ctx context.Context, name string, info *client.Info) (err error) {
	f := &fileWhy{
		Path: ashlar.Name(name), Inode: info.Attr.Inode, Type: typeWords[info.Attr.Type], Size: info.Attr.Size, Layer: uint64(info.Layer),
		Gen: uint64(info.Gen), ChunkSize: info.Layout.ChunkSize, Ranges: rangesOf(info), Explanation: &report.Explanation{},
	}
	for _, s := range info.Layout.Segments {
		f.Width = max(f.Width, len(s.Groups))
	}
	q := admin.ExplainQuery{}
	for _, r := range f.Ranges {
		q.Groups = append(q.Groups, r.Group)
	}
	if len(q.Groups) > 0 {
		if f.Explanation, err = w.explain(ctx, q); ashlar.KindOf(err) == ashlar.NotExist && len(w.o.lost) == 0 {
			return cmderr.Hintf(err, "a part of the data was in a placement group that was given up; see `ashlar lost history`")
		} else if err != nil {
			return err
		}
	}
	if w.inv.JSON {
		return command.PrintJSON(w.inv.Out, f)
	}
	w.printFile(f)
	return nil
}

// rangesOf groups a file's chunks by where they are.
func rangesOf(info *client.Info) []rangeWhy {
	out := []rangeWhy{}
	at := map[ashlar.PGID]int{}
	chunks := map[ashlar.PGID][]uint32{}
	for _, c := range info.Chunks {
		i, ok := at[c.Group]
		if !ok {
			i = len(out)
			at[c.Group] = i
			out = append(out, rangeWhy{Group: c.Group})
		}
		out[i].Bytes += uint64(c.Len)
		chunks[c.Group] = append(chunks[c.Group], c.Index)
	}
	for i := range out {
		out[i].Chunks = spans(chunks[out[i].Group])
	}
	return out
}

// spans writes numbers in order as "0-3,8".
func spans(ns []uint32) string {
	var out []string
	for i := 0; i < len(ns); {
		j := i
		for j+1 < len(ns) && ns[j+1] == ns[j]+1 {
			j++
		}
		s := fmt.Sprint(ns[i])
		if j > i {
			s += fmt.Sprintf("-%d", ns[j])
		}
		out = append(out, s)
		i = j + 1
	}
	return strings.Join(out, ",")
}
