package s3

import (
	"bytes"
	"mime/multipart"
	"net/http"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

// administer changes the record of the bucket, and makes the gateway read it.
func (w *world) administer(change func(*admin.Bucket)) {
	b, err := admin.ReadBucket(w.ctx, w.admin, w.Name)
	w.must(err)
	_, err = admin.ChangeBucket(w.ctx, w.admin, b, change)
	w.must(err)
	w.must(second(w.server.catalog.refresh(w.ctx)))
}

func (w *world) allowACLs() { w.administer(func(b *admin.Bucket) { b.ACLs = true }) }

func (w *world) isPublic(keys ...string) {
	w.t.Helper()
	for _, key := range keys {
		w.anonymous().ok(get, key, "").has(aclHeader, "")
	}
}

func (w *world) isPrivate(keys ...string) {
	w.t.Helper()
	for _, key := range keys {
		w.anonymous().fails(s3err.AccessDenied, get, key, "").contains("<Message>Access Denied.<")
	}
}

func aclDocument(owner string, public bool) string {
	grants := "<Grant><Grantee><ID>" + owner + "</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant>"
	if public {
		grants += "<Grant><Grantee><URI>" + allUsers + "</URI></Grantee><Permission>READ</Permission></Grant>"
	}
	return "<AccessControlPolicy><AccessControlList>" + grants + "</AccessControlList></AccessControlPolicy>"
}

func (w *world) objectACLs() {
	app := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, DataOnly: true}))
	app.fails(s3err.AccessControlListNotSupported, put, "put", "data", aclHeader, publicRead)
	w.fails(s3err.AccessControlListNotSupported, put, "?ownershipControls",
		"<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>")
	w.allowACLs()

	app.ok(put, "put", "data", aclHeader, publicRead)
	app.ok(put, "large", content(1, mib), aclHeader, publicRead)
	app.ok(put, "plain", "data")
	upload, err := app.BeginUpload(w.ctx, "parts", aclHeader, publicRead)
	w.must(err)
	part, err := app.PutPart(w.ctx, "parts", upload, 1, []byte("data"))
	w.must(err)
	w.must(second(app.CompleteUpload(w.ctx, "parts", upload, []s3test.Part{part})))
	for _, source := range []string{"put", "large"} {
		app.ok(put, source+"-copy", "", "X-Amz-Copy-Source", w.Name+"/"+source)
	}
	app.ok(put, "plain-copy", "", "X-Amz-Copy-Source", w.Name+"/plain", aclHeader, publicRead)
	w.isPublic("put", "large", "parts", "plain-copy")
	w.isPrivate("plain", "put-copy", "large-copy", "missing", "", "put?acl", "put?tagging")

	app.ok(get, "put?acl", "").contains(allUsers)
	app.ok(put, "put?acl", "", aclHeader, "private")
	app.ok(put, "large", "new")
	app.ok(put, "plain?acl", aclDocument(w.Client.AccessKey, true))
	app.ok(del, "plain?tagging", "")
	w.isPrivate("put", "large")
	w.isPublic("plain")
	outsider := w.as(w.newKey(admin.S3Key{CreateIn: "main:/"}))
	outsider.holds("plain", "data")
	outsider.fails(s3err.AccessDenied, get, "put", "")

	w.administer(func(b *admin.Bucket) { b.ACLs = false })
	w.isPrivate("plain", "parts")
	app.ok(put, "plain?acl", "", aclHeader, "private")
	w.allowACLs()
	w.isPrivate("plain")
	w.isPublic("parts")
}

func (w *world) aclLimits() {
	w.allowACLs()
	for _, key := range []string{"k", "mode", "dir/k"} {
		w.ok(put, key, "data", aclHeader, publicRead)
	}
	w.must(w.volume.Chmod(w.Name+"/mode", 0o600))
	w.must(w.volume.Chmod(w.Name+"/dir", 0o700))
	w.isPrivate("mode", "dir/k")
	w.ok(put, "?policy", w.policy(`"Effect":"Deny","Principal":"*","Action":"s3:GetObject"`))
	w.isPrivate("k")

	w.ok(put, "?policy", w.policy(`"Effect":"Deny","Principal":"*","Action":"s3:PutObjectAcl","Condition":{"StringEquals":{"s3:x-amz-acl":"public-read"}}`))
	w.fails(s3err.AccessDenied, put, "new", "data", aclHeader, publicRead)
	w.fails(s3err.AccessDenied, put, "k?acl", aclDocument(w.Client.AccessKey, true))
	w.fails(s3err.InvalidArgument, put, "new", "data", aclHeader, "private", aclHeader, publicRead)

	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Principal":"*","Action":"s3:Put*"`))
	w.anonymous().fails(s3err.AccessDenied, put, "new", "data", aclHeader, publicRead)
	w.anonymous().fails(s3err.AccessDenied, put, "?acl", "", aclHeader, publicRead)
	w.anonymous().fails(s3err.AccessDenied, del, "?publicAccessBlock", "")

	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	w.must(form.WriteField("key", "form"))
	w.must(form.WriteField("acl", publicRead))
	w.must(second(form.CreateFormFile("file", "name")))
	w.must(form.Close())
	w.anonymous().fails(s3err.AccessDenied, post, "", body.String(), "Content-Type", form.FormDataContentType())
}

func (w *world) aclsOfFiles() {
	const record = "trusted.ashlar.s3"
	w.allowACLs()
	path := func(key string) string { return w.Name + "/" + key }
	for _, key := range []string{"rewritten", "source"} {
		w.ok(put, key, "data", aclHeader, publicRead)
	}
	w.must(w.volume.WriteFile(path("rewritten"), []byte("secret"), 0o644))
	w.ok(del, "rewritten?tagging", "")
	w.must(w.volume.WriteFile(path("copied"), []byte("data"), 0o644))
	value, err := w.volume.GetXattr(path("source"), record)
	w.must(err)
	w.must(w.volume.SetXattr(path("copied"), record, value, 0))
	w.isPrivate("rewritten", "copied")
	w.ok(put, "copied?acl", "", aclHeader, publicRead)
	w.isPublic("copied")

	other := &world{w.cluster, w.gateway, w.Client.Bucket(w.newName()), w.t}
	w.must(other.Create(w.ctx))
	w.must(w.volume.Rename(path("source"), other.Name+"/moved"))
	other.isPrivate("moved")
}

func (w *world) aclsOfVersions() {
	w.allowACLs()
	w.ok(put, "?versioning", enableVersioning)
	first := w.ok(put, "k", "first", aclHeader, publicRead).Version()
	next := w.ok(put, "k", "second").Version()
	w.isPrivate("k", "k?versionId="+first)
	w.ok(get, "k?acl&versionId="+first, "").contains(allUsers)
	w.ok(del, "k?versionId="+next, "")
	w.anonymous().holds("k", "first")
	marker := w.ok(del, "k", "").Version()
	w.isPrivate("k")
	w.ok(del, "k?versionId="+marker, "")
	w.isPublic("k")
}

func (w *world) bucketACLs() {
	w.ok(put, "k", "data")
	w.fails(s3err.AccessControlListNotSupported, put, "?acl", "", aclHeader, publicRead)
	w.allowACLs()
	w.ok(put, "?acl", "", aclHeader, publicRead)
	w.ok(get, "?acl", "").contains(allUsers)
	w.anonymous().ok(get, "", "").contains("<Key>k<")
	w.anonymous().fails(s3err.NoSuchKey, get, "missing", "")
	w.isPrivate("k", "?versions")

	w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, DataOnly: true})).ok(put, "", "")
	w.isPublic("")
	w.ok(put, "", "")
	w.isPrivate("")
	w.fails(s3err.BucketAlreadyOwnedByYou, put, "", "", aclHeader, publicRead)
	w.isPrivate("")
}

func (w *world) redundantACLs() {
	w.administer(func(b *admin.Bucket) { b.PublicRead = true })
	w.ok(put, "flag", "data", aclHeader, publicRead)
	w.administer(func(b *admin.Bucket) { b.PublicRead = false })
	w.ok(put, "?policy", `{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::`+w.Name+`/open/*"}}`)
	w.ok(put, "open/k", "data", aclHeader, publicRead)
	w.fails(s3err.AccessControlListNotSupported, put, "closed", "data", aclHeader, publicRead)
	w.ok(del, "?policy", "")
	w.allowACLs()
	w.isPrivate("flag", "open/k")
}

func (w *world) publicAccessBlock() {
	block := func(setting string) {
		element := "<" + setting + ">true</" + setting + ">"
		w.ok(put, "?publicAccessBlock", "<PublicAccessBlockConfiguration>"+element+"</PublicAccessBlockConfiguration>")
		if got := w.ok(get, "?publicAccessBlock", "").contains(element); strings.Count(string(got.Body), "true") != 1 {
			w.t.Errorf("got %s", got.Body)
		}
	}
	w.allowACLs()
	w.ok(put, "acl", "data", aclHeader, publicRead)
	w.ok(put, "plain", "data")
	w.fails(s3err.NoSuchPublicAccessBlockConfiguration, get, "?publicAccessBlock", "")
	w.fails(s3err.MalformedXML, put, "?publicAccessBlock", "<PublicAccessBlockConfiguration><BlockAll>true</BlockAll></PublicAccessBlockConfiguration>")

	block("BlockPublicAcls")
	w.isPublic("acl")
	w.fails(s3err.AccessDenied, put, "new", "data", aclHeader, publicRead)
	w.fails(s3err.AccessDenied, post, "new?uploads", "", aclHeader, publicRead)
	w.fails(s3err.AccessDenied, put, "plain?acl", "", aclHeader, publicRead)
	w.fails(s3err.AccessDenied, put, "?acl", aclDocument(w.Client.AccessKey, true))

	block("IgnorePublicAcls")
	w.ok(put, "new", "data", aclHeader, publicRead)
	w.isPrivate("acl", "new")

	outsider := w.as(w.newKey(admin.S3Key{CreateIn: "main:/"}))
	named := `"Effect":"Allow","Principal":{"AWS":"` + outsider.Client.AccessKey + `"},"Action":"s3:GetObject"`
	everyone := `"Effect":"Allow","Principal":"*","Action":["s3:GetObject","s3:ListBucket"]`
	w.ok(put, "?policy", w.policy(named, everyone))
	block("BlockPublicPolicy")
	w.isPublic("plain")
	w.fails(s3err.AccessDenied, put, "?policy", w.policy(everyone))

	block("RestrictPublicBuckets")
	w.administer(func(b *admin.Bucket) { b.PublicRead = true })
	w.isPrivate("plain", "")
	w.isPublic("acl")
	outsider.holds("plain", "data")
	outsider.fails(s3err.AccessDenied, get, "", "")

	w.ok(del, "?publicAccessBlock", "")
	w.isPublic("plain", "")
}

func (w *world) anonymousUploads() {
	const uploads = `"Effect":"Allow","Principal":"*","Action":["s3:PutObject","s3:DeleteObject"]`
	anonymous := w.anonymous()
	w.ok(put, "dir/k", "data")
	w.ok(put, "closed/k", "data")
	w.ok(put, "private", "data")
	w.must(w.volume.Chmod(w.Name+"/closed", 0o700))
	w.must(w.volume.Chmod(w.Name+"/private", 0o600))
	w.ok(put, "?policy", w.policy(uploads))
	anonymous.ok(put, "dir/new", "note")
	w.holds("dir/new", "note")
	anonymous.ok(del, "dir/new", "").is(http.StatusNoContent, "")
	anonymous.fails(s3err.AccessDenied, put, "closed/new", "note")
	anonymous.fails(s3err.AccessDenied, put, "private", "note")

	user := uint32(1000)
	w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &user, GID: &user})).ok(put, "?policy", w.policy(uploads))
	anonymous.fails(s3err.AccessDenied, put, "dir/new", "note")
}
