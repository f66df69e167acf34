package console

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"slices"
)

// onceKey is a hidden field with a random value, which differs each time that a form is shown.
const onceKey = "once"

// submissionKey is equal for two requests that send one form with the same contents. It is empty for
// a request that comes from no form of the console.
func submissionKey(r *http.Request, values url.Values, files map[string][]byte) string {
	if values.Get(onceKey) == "" {
		return ""
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %x", r.URL.Path, values.Encode(), files) // fmt sorts a map by its keys
	return string(h.Sum(nil))
}

// once starts the job of a submission, or returns the job that the same submission has started before.
// A browser shows only the response to the last click, so that response must have the first click's result.
func (v *pageView) once(submission string, start func() (*job, error)) (*job, error) {
	if submission == "" {
		return start()
	}
	v.submission = v.token(v.r) + " " + submission
	j, release := v.jobs.claim(v.submission)
	if j != nil {
		return j, nil
	}
	defer release()
	return start()
}

// claim returns the job of a submission. If there is none, other claims wait until the caller calls release.
func (js *jobs) claim(submission string) (_ *job, release func()) {
	js.mu.Lock()
	defer js.mu.Unlock()
	for js.starting[submission] != nil {
		started := js.starting[submission]
		js.mu.Unlock()
		<-started
		js.mu.Lock()
	}
	if i := slices.IndexFunc(js.list, func(j *job) bool { return j.submission == submission }); i >= 0 {
		return js.list[i], nil
	}
	if js.starting == nil {
		js.starting = map[string]chan struct{}{}
	}
	started := make(chan struct{})
	js.starting[submission] = started
	return nil, func() {
		js.mu.Lock()
		defer js.mu.Unlock()
		delete(js.starting, submission)
		close(started)
	}
}
