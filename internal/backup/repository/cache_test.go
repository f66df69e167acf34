package repository

import (
	"errors"
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// A site job writes more manifests in one backup than the cache reads again.
func TestTheCacheForgetsTheManifestsOfDeletedBackups(t *testing.T) {
	ctx, backing, cache := t.Context(), new(store.Memory), new(Cache)
	view := cache.ForBackup(backing)
	for i := range 4 * rereadsPerBackup {
		data := fmt.Append(nil, i)
		deleted, kept := fmt.Sprintf("a/%d/%s%s", i, sumOf(data), manifestSuffix), fmt.Sprintf("b/%d/%s%s", i, sumOf(data), manifestSuffix)
		if err := errors.Join(view.Create(ctx, deleted, data), view.Create(ctx, kept, data), backing.Delete(ctx, deleted)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := view.List(ctx, "a/"); err != nil {
		t.Fatal(err)
	}
	if want := 4 * rereadsPerBackup; len(cache.manifests) != want || len(cache.names) != want {
		t.Errorf("the cache has %d manifests and %d names, want %d", len(cache.manifests), len(cache.names), want)
	}
}
