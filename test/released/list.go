package released

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// asked are the commands whose JSON is part of a list.
var asked = []string{
	"volume list", "pool list", "quota list", "quota get main:/tree/group",
	"image list", "image info disk1", "image info disk2", "image info disk3",
	"target list", "target info 7", "target account list", "target portal list",
	"fs stat main:/tree/text", "fs ls main:/tree/group",
}

// askedWithLimits are more of asked, for a cluster that has the volume "limited".
var askedWithLimits = []string{"quota report limited", "fs stat limited:/accounts/file", "bucket proxy status"}

// going are the commands whose JSON tells what is going on: its fields are part of a list, and
// the kinds of their values.
var going = []string{
	"status", "node list", "node info n1", "disk list", "gateway list", "repair status", "version",
	"lock list", "target session list", "fs info main:/tree/text", "why main:/tree/text",
}

// leftOut are fields of those that are there only at times.
var leftOut = []string{
	"ashlar status .problems", "ashlar why main:/tree/text .placement_groups[].bytes", "ashlar trust status .connected_by_secret",
	"ashlar lock list [].inode", "ashlar lock list [].start", "ashlar lock list [].end",
}

// measured are fields of those that depend on the machine, or appear only after a measurement.
var measured = []string{"drives", "inodes_free", "inodes_total", "latency_seconds", "round_trip_seconds"}

// passing are the fields of that JSON which tell what is going on, and not what is stored.
var passing = []string{"owner", "gateway", "repair", "alerts", "waiting", "next", "capacity", "last_used"}

// exported are the images whose bytes are part of a list.
var exported = []string{"disk1", "disk1@one", "disk1@two", "disk2", "disk3"}

// Unpack writes a stored cluster to dir/cluster.
func Unpack(ctx context.Context, archive, dir string) error {
	to := filepath.Join(dir, "cluster")
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	abs, err := filepath.Abs(archive)
	if err != nil {
		return err
	}
	if err := run(ctx, to, "tar", "--extract", "--sparse", "--numeric-owner", "--same-permissions", "--file", abs); err != nil {
		return err
	}
	return relocateAddedDisk(to)
}

// List opens the cluster in dir/cluster and describes all that it has.
func List(ctx context.Context, binary, dir string) (string, error) {
	c, err := Open(ctx, binary, dir)
	if err != nil {
		return "", err
	}
	defer c.Stop()
	return c.List(ctx)
}

// List describes all that a cluster has, a line for each thing: files of its volumes, contents
// of images, reservations, objects, what keys may do, and what commands answer, which begins with "ashlar".
func (c *Cluster) List(ctx context.Context) (string, error) {
	if _, err := c.Run(ctx, "status", "--wait", "--timeout", harness.HangTimeout.String()); err != nil {
		return "", err
	}
	lines, err := Tree(c.MountDir)
	if err != nil {
		return "", err
	}
	for _, describe := range []func(context.Context) ([]string, error){c.contents, c.reservations, c.rights, c.objects, c.answers} {
		more, err := describe(ctx)
		if err != nil {
			return "", err
		}
		lines = append(lines, more...)
	}
	return strings.Join(lines, "\n") + "\n", nil
}

// contents describes what is in images, and in volumes that are not mounted.
func (c *Cluster) contents(ctx context.Context) (lines []string, err error) {
	file := filepath.Join(filepath.Dir(c.Dir), "exported")
	for _, image := range exported {
		if _, err := c.Run(ctx, "image", "export", image, file); err != nil {
			return nil, err
		}
		data, err := exportedContents(file)
		if err = errors.Join(err, os.Remove(file)); err != nil {
			return nil, err
		}
		lines = append(lines, "image "+image+data)
	}
	files := []string{"small:/striped", "alone:/one"}
	if c.HasTier(ctx) {
		files = append(files, TierFiles...)
	}
	for _, file := range files {
		out, err := c.Run(ctx, "fs", "cat", file)
		if err != nil {
			return nil, err
		}
		lines = append(lines, fmt.Sprintf("file %s sha256=%x", file, sha256.Sum256([]byte(out))))
	}
	return lines, nil
}

// emptyGiBHash is the output of `head -c 1G /dev/zero | sha256sum`, which takes seconds to compute.
const emptyGiBHash = "49bc20df15e412a64472421e13fe86ff1c5165e18b2afccf160d4dc19fe68a14"

// exportedContents is contents for a file on the local file system, whose holes are known to read as zeros.
func exportedContents(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if _, err := f.Seek(0, unix.SEEK_DATA); !errors.Is(err, unix.ENXIO) {
		return contents(name)
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return "", err
	}
	if size == 1<<30 {
		return " sha256=" + emptyGiBHash, nil
	}
	return contents(name)
}

// answers has a line for each value in the JSON of commands, or for its kind.
func (c *Cluster) answers(ctx context.Context) (lines []string, err error) {
	asked, going := asked, going
	if c.HasKeys() {
		asked, going = slices.Concat(asked, askedWithKeys), slices.Concat(going, goingWithKeys)
	}
	if c.HasBuckets() {
		asked = slices.Concat(asked, askedWithBuckets)
	}
	if c.hasLimits(ctx) {
		asked = slices.Concat(asked, askedWithLimits)
	}
	if _, err := c.Run(ctx, "fs", "stat", "small:/sales"); err == nil { // the directory of a team share and a publication
		asked = slices.Concat(asked, []string{"export published list", "fs stat small:/sales"})
	}
	for _, a := range asked {
		v, err := c.ask(ctx, a)
		if err != nil {
			return nil, err
		}
		lines = flatten(lines, "ashlar "+a+" ", v)
	}
	for _, a := range going {
		v, err := c.ask(ctx, a)
		if err != nil {
			return nil, err
		}
		lines = append(lines, slices.Compact(slices.Sorted(slices.Values(kinds(nil, "ashlar "+a+" ", v))))...)
	}
	return lines, nil
}

// hasLimits reports whether the cluster was stored with user quotas and directory pools.
func (c *Cluster) hasLimits(ctx context.Context) bool {
	_, err := c.Run(ctx, "fs", "stat", "limited:/")
	return err == nil
}

// ask is what a command answers in JSON.
func (c *Cluster) ask(ctx context.Context, command string) (v any, err error) {
	out, err := c.Run(ctx, append(strings.Fields(command), "-json")...)
	if err != nil {
		return nil, err
	}
	d := json.NewDecoder(strings.NewReader(out))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, fmt.Errorf("ashlar %s -json: %w: %s", command, err, out)
	}
	return v, nil
}

// kinds appends a line for each field within v that has a value: what kind it has.
func kinds(lines []string, to string, v any) []string {
	if slices.Contains(leftOut, to) {
		return lines
	}
	switch v := v.(type) {
	case map[string]any:
		for k, e := range v {
			if !slices.Contains(measured, k) {
				lines = kinds(lines, to+"."+k, e)
			}
		}
	case []any:
		for _, e := range v {
			lines = kinds(lines, to+"[]", e)
		}
	case json.Number:
		lines = append(lines, to+" is a number")
	case nil: // tells no kind
	default:
		lines = append(lines, fmt.Sprintf("%s is a %T", to, v))
	}
	return lines
}

// flatten appends a line for each value within v, with the way to it.
func flatten(lines []string, to string, v any) []string {
	switch v := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			if !slices.Contains(passing, k) {
				lines = flatten(lines, to+"."+k, v[k])
			}
		}
		return lines
	case []any:
		for i, e := range v {
			if s, ok := e.(string); ok { // a set, in no order
				lines = append(lines, fmt.Sprintf("%s[] %q", to, s))
				continue
			}
			lines = flatten(lines, fmt.Sprintf("%s[%d]", to, i), e)
		}
		return lines
	case string:
		return append(lines, fmt.Sprintf("%s %q", to, v))
	}
	return append(lines, fmt.Sprintf("%s %v", to, v))
}
