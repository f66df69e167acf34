package s3

import (
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

func (w *world) userQuota() {
	owner := client.Owner{ID: 4711}
	w.must(w.volume.Chmod(w.Name, 0o777))
	w.must(w.volume.SetOwnerQuota(owner, client.Limits{Bytes: new(uint64(10))}))
	defer func() { w.must(w.volume.RemoveOwnerQuota(owner)) }()
	user := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &owner.ID, GID: &owner.ID}))
	user.ok(put, "first", "123456")
	user.fails(s3err.QuotaExceeded, put, "second", "123456")
	user.ok(put, "second", "1234")
	w.ok(put, "of-another-user", "123456")
}
