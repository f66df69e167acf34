//go:build integration

package damage

import (
	"context"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/tools/inspect"
)

// diskCases returns the cases that damage the victim's data disks.
func diskCases(t *testing.T, f *fixture, trees []tree) []*damageCase {
	t.Helper()
	cases, err := listCases(f, trees, *allFlag)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(cases, func(c *damageCase) bool { return topDir(c.paths[0]) == dataDir })
}

// extraction is an inspect.Target that keeps the files in memory, by their layers.
type extraction map[string]*file

type extractedFile struct{ *file }

func (x extraction) Create(f *inspect.File) (inspect.Output, error) {
	x[f.Layer] = emptyFile(int64(f.Size))
	return extractedFile{x[f.Layer]}, nil
}

func (f extractedFile) WriteAt(b []byte, off int64) (int, error) {
	f.write(b, off)
	return len(b), nil
}

func (extractedFile) Finish(*inspect.File) error { return nil }
func (extractedFile) Abort()                     {}

// rebuild extracts all files as "ashlar inspect rebuild" does. It also returns the layers of the files that it
// reports as incomplete or omitted.
func rebuild(ctx context.Context, trees []tree, stale bool) (_ extraction, reported map[string]bool, err error) {
	all, dirs := tree{}, []string{}
	for i, name := range nodeNames {
		for _, dir := range nodeDisks[i] {
			files := trees[i].subtree(dir)
			for path, f := range files {
				all["/"+name+path] = f
			}
			if len(files) > 1 {
				dirs = append(dirs, "/"+name+dir)
			}
		}
	}
	fsys, err := all.mount()
	if err != nil {
		return nil, nil, err
	}
	scan, err := inspect.ScanDisks(ctx, fsys, dirs, nil)
	if err != nil {
		return nil, nil, err
	}
	out, reported, found := extraction{}, map[string]bool{}, scan.Files(stale)
	for _, f := range found {
		scan.Extract(ctx, out, f, func(uint64) {})
		if !f.Complete() {
			reported[f.Layer] = true
		}
	}
	for _, f := range scan.Omitted(found) {
		reported[f.Layer] = true
	}
	return out, reported, nil
}

// No replica has missed a write, so the other nodes have all data that the victim loses. I-15, I-16
func TestRebuildFromDamagedDisks(t *testing.T) {
	f := newPool(t).run(t, job{}).Fixture
	for scenario, trees := range map[string][]tree{"shutdown": f.Stopped, "power-loss": f.PoweredOff} {
		want, reported, err := rebuild(t.Context(), trees, false)
		if err != nil || len(want) < len(f.Content.Files) || len(reported) > 0 {
			t.Fatalf("%s: the undamaged disks have %d files, and the incomplete ones are %v: %v", scenario, len(want), reported, err)
		}
		for _, c := range diskCases(t, f, trees) {
			t.Run(c.name+"/"+scenario, func(t *testing.T) {
				t.Parallel()
				t.Logf("damaged: %s", c.paths)
				checkRebuild(t, applyCases(trees, []*damageCase{c}), want)
			})
		}
	}
}

// checkRebuild requires every file to be right or reported. With the chunks of out-of-sync disks, it must be right.
func checkRebuild(t *testing.T, trees []tree, want extraction) {
	t.Helper()
	for _, stale := range []bool{false, true} {
		got, reported, err := rebuild(t.Context(), trees, stale)
		if err != nil {
			t.Fatal(err)
		}
		for layer, file := range want {
			if (got[layer] == nil || !got[layer].equal(file)) && (stale || !reported[layer]) {
				t.Errorf("stale %v: the file of layer %s differs (missing %v, reported %v)", stale, layer, got[layer] == nil, reported[layer])
			}
		}
	}
}
