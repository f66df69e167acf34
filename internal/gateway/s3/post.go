package s3

import (
	"net/http"
	"net/url"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/postform"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// postObject serves an upload from an HTML form. The signature is in the fields of the form.
func (r *request) postObject() error {
	form, err := r.readForm()
	if err != nil {
		return err
	}
	m, err := r.newObject()
	if err != nil {
		return err
	}
	if text := form.Fields["tagging"]; text != "" {
		if m.Info.Tags, err = parseTagging([]byte(text), objectTagsMax); err != nil {
			return err
		}
	}
	if err := r.authorizeNew(&m); err != nil {
		return err
	}
	want, err := checksum.FromHeader(r.header)
	if err != nil {
		return err
	}
	o, err := r.store(m, form.File, bucket.UnknownSize, want, noTrailer)
	if err != nil {
		return err
	}
	return r.answerForm(form, o)
}

func noTrailer(string) string { return "" }

// readForm reads and authenticates the fields of a form. They then take the place of the headers.
func (r *request) readForm() (*postform.Form, error) {
	form, err := postform.Read(r.header.Get("Content-Type"), &r.body)
	if err != nil {
		return nil, err
	}
	if r.signature, err = sigv4.ParseForm(form.Fields); err != nil {
		return nil, err
	}
	if err := r.authenticate(); err != nil {
		return nil, err
	}
	if err := r.findOwnBucket(); err != nil {
		return nil, err
	}
	if err := form.Check(r.bucketName, r.now()); err != nil {
		return nil, err
	}
	r.key, r.header = form.Fields["key"], form.Header()
	for _, name := range []string{"If-Match", "If-None-Match", "Referer", "User-Agent"} {
		if values := r.in.Header[name]; values != nil {
			r.header[name] = values
		}
	}
	if err := checkKey(r.key); err != nil {
		return nil, err
	}
	if err := checkHeaderSize(r.header); err != nil {
		return nil, err
	}
	return form, r.checkHeaders()
}

// answerForm sends the redirect or the status that the form asks for.
func (r *request) answerForm(form *postform.Form, o *wire.BucketObject) error {
	etag := quoted(o.Info.ETag)
	r.describeNew(o)
	r.set("ETag", etag)
	r.setChecksum(o.Info.Checksum)
	for _, field := range []string{"success_action_redirect", "redirect"} {
		if u, err := url.Parse(form.Fields[field]); err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https") {
			if u.RawQuery != "" {
				u.RawQuery += "&"
			}
			u.RawQuery += "bucket=" + r.bucketName + "&key=" + url.QueryEscape(r.key) + "&etag=" + url.QueryEscape(etag)
			r.set("Location", u.String())
			return r.sendStatus(http.StatusSeeOther)
		}
	}
	r.set("Location", r.location())
	switch form.Fields["success_action_status"] {
	case "200":
		return r.sendStatus(http.StatusOK)
	case "201":
		x := newPlainXML("PostResponse")
		x.text("Location", r.location())
		x.text("Bucket", r.bucketName)
		x.text("Key", r.key)
		x.etag(o.Info.ETag)
		return r.send(http.StatusCreated, xmlType, x.finish())
	}
	return r.sendStatus(http.StatusNoContent)
}
