package s3

import (
	"bytes"
	"mime/multipart"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

// withBucket returns the bucket for a new key that may use it. A suffix such as "/a/" limits the key.
func (w *world) withBucket(suffix string) *world {
	return w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name + suffix}}))
}

// policy returns a policy of statements about the bucket and all its objects.
func (w *world) policy(statements ...string) string {
	for i, s := range statements {
		statements[i] = `{` + s + `,"Resource":["arn:aws:s3:::` + w.Name + `","arn:aws:s3:::` + w.Name + `/*"]}`
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}

func (w *world) keyRights() {
	w.ok(put, "secret", "data")
	whole, part := w.withBucket(""), w.withBucket("/mine/")
	whole.ok(put, "?versioning", enableVersioning)
	whole.fails(s3err.AccessDenied, del, "", "")

	part.ok(head, "", "")
	part.ok(put, "mine/k", "data")
	part.ok(get, "?prefix=mine/", "").contains("<Key>mine/k<")
	part.fails(s3err.NoSuchKey, get, "mine/missing", "")
	part.fails(s3err.NoSuchKey, get, "mine/../secret", "")
	for _, target := range []string{"secret", "missing", "", "?prefix=mine", "?versions", "?uploads", "?policy&prefix=mine/"} {
		part.fails(s3err.AccessDenied, get, target, "")
	}
	part.fails(s3err.AccessDenied, put, "mine/k", "", "X-Amz-Copy-Source", w.Name+"/secret")
	part.fails(s3err.AccessDenied, put, "?versioning", enableVersioning)
	part.ok(post, "?delete", "<Delete><Object><Key>secret</Key></Object></Delete>").contains("<Code>AccessDenied<")

	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Principal":"*","Action":"s3:*"`))
	reader := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, ReadOnly: true}))
	reader.holds("secret", "data")
	reader.fails(s3err.AccessDenied, del, "secret", "")
	far := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, From: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}))
	far.fails(s3err.AccessDenied, get, "secret", "")
	user := uint32(1000)
	w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, UID: &user, GID: &user})).fails(s3err.AccessDenied, put, "secret", "other")

	wrong := *w.Client
	wrong.Secret += "x"
	w.as(&wrong).fails(s3err.SignatureDoesNotMatch, get, "secret", "")
	wrong.AccessKey += "X"
	w.as(&wrong).fails(s3err.InvalidAccessKeyID, get, "secret", "")
}

func (w *world) policies() {
	outsider, anonymous := w.as(w.newKey(admin.S3Key{CreateIn: "main:/"})), w.anonymous()
	w.ok(put, "open", "data", "X-Amz-Tagging", "level=open")
	w.ok(put, "closed", "data")
	outsider.fails(s3err.AccessDenied, get, "open", "")
	w.ok(put, "?policy", w.policy(
		`"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Condition":{"StringEquals":{"s3:ExistingObjectTag/level":"open"}}`,
		`"Effect":"Allow","Principal":{"AWS":"`+outsider.Client.AccessKey+`"},"Action":"s3:PutObject"`,
		`"Effect":"Deny","Principal":"*","Action":["s3:DeleteObject","s3:DeleteBucketPolicy"]`))
	anonymous.holds("open", "data")
	anonymous.fails(s3err.AccessDenied, get, "closed", "")
	outsider.ok(put, "new", "data")
	outsider.fails(s3err.AccessDenied, put, "new", "data", "X-Amz-Tagging", "level=open")
	w.fails(s3err.AccessDenied, del, "open", "")
	w.withBucket("").fails(s3err.AccessDenied, del, "?policy", "")
	w.ok(del, "?policy", "")
	w.ok(del, "open", "")
}

func (w *world) publicPolicies() {
	outsider := w.as(w.newKey(admin.S3Key{CreateIn: "main:/"}))
	id := outsider.Client.AccessKey
	w.ok(put, "open", "data")
	w.ok(put, "private", "data")
	w.must(w.volume.Chmod(w.Name+"/private", 0o600))
	allow := func(who string) { w.ok(put, "?policy", w.policy(`"Effect":"Allow","Action":"s3:*",`+who)) }
	for _, everyKey := range []string{
		`"Principal":"*"`,
		`"Principal":{"AWS":"*"},"Condition":{"StringLike":{"aws:username":"*"}}`,
		`"Principal":"*","Condition":{"StringNotEquals":{"aws:username":"intruder"}}`,
		`"Principal":"*","Condition":{"Null":{"aws:userid":"false"}}`,
	} {
		allow(everyKey)
		outsider.holds("open", "data")
		outsider.fails(s3err.AccessDenied, get, "private", "")
		outsider.fails(s3err.AccessDenied, del, "private", "")
		outsider.fails(s3err.AccessDenied, put, "?policy", w.policy(`"Effect":"Allow","Action":"s3:*","Principal":{"AWS":"`+id+`"}`))
		w.holds("private", "data")
	}
	for _, thisKey := range []string{
		`"Principal":{"AWS":"` + id + `"}`,
		`"Principal":"*","Condition":{"StringEquals":{"aws:userid":"` + id + `"}}`,
	} {
		allow(thisKey)
		outsider.holds("private", "data")
	}
}

func (w *world) publicRead() {
	w.ok(put, "k", "data")
	w.ok(put, "private", "data")
	w.must(w.volume.Chmod(w.Name+"/private", 0o600))
	anonymous, outsider := w.anonymous(), w.as(w.newKey(admin.S3Key{CreateIn: "main:/"}))
	anonymous.fails(s3err.AccessDenied, get, "k", "")
	b, err := admin.ReadBucket(w.ctx, w.admin, w.Name)
	w.must(err)
	_, err = admin.ChangeBucket(w.ctx, w.admin, b, func(b *admin.Bucket) { b.PublicRead = true })
	w.must(err)
	w.ok(get, "?policyStatus", "").contains("<IsPublic>true")
	for _, caller := range []*world{anonymous, outsider} {
		caller.holds("k", "data")
		for _, target := range []string{"", "k?versionId=null", "k?tagging", "missing", "private"} {
			caller.fails(s3err.AccessDenied, get, target, "")
		}
		caller.fails(s3err.AccessDenied, put, "k", "other")
	}
	r, err := w.Client.Do(w.ctx, s3test.Request{Method: get, Key: "k", Header: s3test.Header("Host", w.Name+".localhost:9000")})
	w.must(err)
	reply{r, w.t}.is(http.StatusOK, "data")
}

func (w *world) forms() {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	for name, value := range map[string]string{"key": "up/${filename}", "Content-Type": "a/b", "success_action_status": "201"} {
		w.must(form.WriteField(name, value))
	}
	file, err := form.CreateFormFile("file", "name")
	w.must(err)
	_, err = file.Write([]byte("data"))
	w.must(err)
	w.must(form.Close())
	w.anonymous().fails(s3err.AccessDenied, post, "", body.String(), "Content-Type", form.FormDataContentType())
	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Principal":"*","Action":"s3:PutObject"`))
	w.must(w.volume.Chmod(w.Name, 0o777))
	w.anonymous().ok(post, "", body.String(), "Content-Type", form.FormDataContentType()).contains("<Key>up/name</Key>")
	w.ok(get, "up/name", "").is(http.StatusOK, "data").has("Content-Type", "a/b")
}

func (w *world) dataOnly() {
	app := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, DataOnly: true}))
	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Principal":{"AWS":"`+app.Client.AccessKey+`"},"Action":"s3:*"`))
	app.ok(put, "k", "data", "X-Amz-Tagging", "a=b")
	app.ok(get, "?versioning", "")
	app.ok(del, "k", "")
	for _, target := range []string{"?versioning", "?object-lock", "?policy", "?lifecycle", "?cors", "?tagging", "?acl"} {
		app.fails(s3err.AccessDenied, put, target, enableVersioning).contains("data-only")
	}
	for _, target := range []string{"", "?policy", "?lifecycle", "?cors", "?tagging"} {
		app.fails(s3err.AccessDenied, del, target, "").contains("data-only")
	}
}

func (w *world) maxRetention() {
	date := func(days int) string { return time.Now().UTC().AddDate(0, 0, days).Format(time.RFC3339) }
	retention := func(days int) string {
		return "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>" + date(days) + "</RetainUntilDate></Retention>"
	}
	configuration := func(rule string) string {
		return "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>" + rule + "</ObjectLockConfiguration>"
	}
	w.ok(put, "?versioning", enableVersioning)
	w.ok(put, "?object-lock", configuration(""))
	w.ok(put, "k", "data")
	w.fails(s3err.InvalidRequest, put, "k?retention", retention(101*365)).contains("maximum")

	header := []string{"X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", date(1001)}
	upload, err := w.BeginUpload(w.ctx, "early", header...)
	w.must(err)
	part, err := w.PutPart(w.ctx, "early", upload, 1, []byte("data"))
	w.must(err)

	w.must(w.admin.SetMaxRetention(w.ctx, admin.Retention{Days: 1000}))
	defer func() { w.must(w.admin.SetMaxRetention(w.ctx, admin.Retention{Years: 100})) }()
	w.ok(put, "k?retention", retention(1000))
	w.fails(s3err.InvalidRequest, put, "k?retention", retention(1001))
	if _, err := w.CompleteUpload(w.ctx, "early", upload, []s3test.Part{part}); err == nil {
		w.t.Error("an earlier upload exceeds the new maximum")
	}
	w.fails(s3err.InvalidRequest, put, "new", "data", header...)
	w.fails(s3err.InvalidRequest, post, "new?uploads", "", header...)
	w.fails(s3err.InvalidRequest, put, "?object-lock", configuration("<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>3</Years></DefaultRetention></Rule>"))
}
