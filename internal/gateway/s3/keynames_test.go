package s3

import (
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

func (w *world) reusedKeyNames() {
	for _, selects := range []func(name string) string{
		func(name string) string { return `"Principal":{"AWS":"` + name + `"}` },
		func(name string) string { return `"Principal":{"AWS":["arn:aws:iam::1:user/team/` + name + `"]}` },
		func(name string) string {
			return `"Principal":"*","Condition":{"StringEquals":{"aws:username":"` + name + `"}}`
		},
		func(name string) string {
			return `"Principal":"*","Condition":{"StringLike":{"AWS:UserName":"` + name + `*"}}`
		},
	} {
		k := admin.S3Key{Name: w.newName(), CreateIn: "main:/"}
		policy := w.policy(`"Effect":"Allow","Action":"s3:PutObject",` + selects(k.Name))
		first := w.as(w.newKey(k))
		w.ok(put, "?policy", policy)
		first.ok(put, "k", "data")

		_, err := w.admin.RevokeKey(w.ctx, k.Name, false)
		w.must(err)
		second := w.as(w.newKey(k))
		second.fails(s3err.AccessDenied, put, "k", "data")
		w.ok(put, "?policy", policy)
		second.ok(put, "k", "data")
	}
}

// A key that was revoked before 0.16.0 has left only its name.
func (w *world) namesWithoutKeys() {
	name := w.newName()
	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Action":"s3:PutObject","Principal":{"AWS":"`+name+`"}`,
		`"Effect":"Deny","Action":"s3:DeleteObject","Principal":{"AWS":"`+name+`"}`))
	later := w.as(w.newKey(admin.S3Key{Name: name, Buckets: []string{w.Name + "/mine/"}}))
	later.fails(s3err.AccessDenied, put, "k", "data")
	later.ok(put, "mine/k", "data")
	later.fails(s3err.AccessDenied, del, "mine/k", "")
}
