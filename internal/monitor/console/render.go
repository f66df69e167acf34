package console

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"crypto/sha256"
	"embed"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
)

//go:embed static templates
var files embed.FS

var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"capital": capital, "escaped": ashlar.Escaped, "size": config.FormatSize, "tone": toneOf, "runbook": health.RunbookURL, "about": about,
		"flags": unbrokenFlags, "random": rand.Text,
		"phrases": func(s string) []phrase { return phrases(s, inProse) },
	}).ParseFS(files, "templates/*.html"))
})

var flagName = regexp.MustCompile(`(\s)(--?[A-Za-z][\w-]{0,27})`)

// unbrokenFlags marks up a command so that a browser does not wrap it inside a flag.
func unbrokenFlags(command string) template.HTML {
	return template.HTML(flagName.ReplaceAllString(template.HTMLEscapeString(command), `$1<span class="unbroken">$2</span>`))
}

func serveStatic(w http.ResponseWriter, r *http.Request) {
	b, err := files.ReadFile("static/" + r.PathValue("file"))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", entityTag(b))
	http.ServeContent(w, r, r.PathValue("file"), time.Time{}, bytes.NewReader(b))
}

func entityTag(b []byte) string { return fmt.Sprintf(`W/"%.12x"`, sha256.Sum256(b)) }

var compressors = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is one
	return z
}}

// render answers with a template. Only what an open page fetches by itself is compressed: the
// length of an answer that others can cause would tell them of its content (BREACH).
func (c *Console) render(w http.ResponseWriter, r *http.Request, status int, name string, data any) {
	var b bytes.Buffer
	if err := templates().ExecuteTemplate(&b, name, data); err != nil {
		c.conf.Logger.Error("cannot render a console page", "path", r.URL.Path, "err", err)
		http.Error(w, "Cannot render this page because of an internal error in the console. The node's log has the details.", http.StatusInternalServerError)
		return
	}
	h, page := w.Header(), visible(b.Bytes())
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("ETag", entityTag(page))
	switch {
	case status == http.StatusOK && r.Header.Get("If-None-Match") == h.Get("ETag"):
		w.WriteHeader(http.StatusNotModified)
	case live(r) && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip"):
		h.Set("Content-Encoding", "gzip")
		w.WriteHeader(status)
		z := compressors.Get().(*gzip.Writer)
		defer compressors.Put(z)
		z.Reset(w)
		_, _ = z.Write(page) // or the browser has left
		_ = z.Close()
	default:
		w.WriteHeader(status)
		_, _ = w.Write(page)
	}
}

// live tells whether a page asks for itself.
func live(r *http.Request) bool { return r.Header.Get("Ashlar-Live") != "" }

// frame is what is around every page.
type frame struct {
	Title   string
	Under   *page // in the menu
	Detail  bool  // it is not that page itself
	Actions []link
	Live    bool // it keeps itself up to date
	Reload  bool // and does so without the script
	Filters bool // it has tables, and shows of them what has the words of Filter
	Filter  string
	Body    any

	Menu          []*page
	Health        string
	Headline      string // Health for a person to read
	Problems      []health.Incident
	Severity      string // of the worst problem, which may be a consequence
	Who           access.Login
	ReadOnly      bool
	Node, Version string
	Others        []link // consoles, for when this one is gone
	Theme, Zone   string
	Here, Reloads string // this page, and the same with Reload the other way
}

// link leads to a page.
type link struct {
	Text, URL string
	Label     string // for screen readers, if Text does not say enough
	Danger    bool
	Current   bool
}

// show answers with a template in its frame.
func (v *pageView) show(status int, name string, f frame) {
	v.loadState()
	f.Health, f.Problems = v.report.Health, health.Incidents(v.report.Problems)
	if len(v.report.Problems) > 0 {
		f.Severity = v.report.Problems[0].Severity
	}
	f.Headline, _, _ = strings.Cut(v.report.Headline(), ":") // the overview has the causes
	f.Who, f.ReadOnly, f.Node, f.Version = v.who, v.readOnly(), v.conf.Node.Name, v.conf.Version
	f.Theme, f.Zone, f.Here = theme(v.r), time.Now().Format("MST"), v.r.URL.RequestURI()
	if f.Reloads = v.with("reload", "1"); f.Live && v.query.Has("reload") {
		f.Reload, f.Reloads = true, v.with("reload", "")
	}
	for _, p := range pages {
		if p.under == "" && (p.rights == nil || v.denial(p.rights) == "") {
			f.Menu = append(f.Menu, p)
		}
	}
	own, _, _ := net.SplitHostPort(v.conf.Node.Addr)
	for _, m := range v.report.Masters {
		if host, _, err := net.SplitHostPort(m.Addr); err == nil && host != own && m.Alive {
			f.Others = append(f.Others, link{Text: m.Name, URL: "https://" + net.JoinHostPort(host, config.DefaultConsolePort)})
		}
	}
	v.render(v.w, v.r, status, name, f)
}

func (v *pageView) refuse(status int, why string) {
	v.show(status, "refusal", frame{Title: capital(strings.ToLower(http.StatusText(status))), Body: why})
}

// showBanner serves the cluster's health to a page whose contents do not update, such as a form.
func (v *pageView) showBanner() { v.show(http.StatusOK, "banner", frame{Title: v.query.Get("title")}) }

// with returns the address of this page with one parameter changed, or without it.
func (v *pageView) with(name, value string) string {
	q := v.r.URL.Query()
	if q.Del(name); value != "" {
		q.Set(name, value)
	}
	return within((&url.URL{Path: v.r.URL.Path, RawQuery: q.Encode()}).String())
}

const (
	themeCookie = "ashlar-theme"
	themeKept   = 365 * 24 * 60 * 60 // seconds
)

func theme(r *http.Request) string {
	if k, err := r.Cookie(themeCookie); err == nil && (k.Value == "light" || k.Value == "dark") {
		return k.Value
	}
	return "auto"
}

func (v *pageView) setTheme() {
	http.SetCookie(v.w, &http.Cookie{Name: themeCookie, Value: url.QueryEscape(v.r.PostFormValue("theme")), Path: "/", MaxAge: themeKept, SameSite: http.SameSiteLaxMode})
	http.Redirect(v.w, v.r, within(v.r.PostFormValue("back")), http.StatusSeeOther)
}

func capital(s string) string {
	r, n := utf8.DecodeRuneInString(s)
	if !unicode.IsLower(r) {
		return s
	}
	return string(unicode.ToUpper(r)) + s[n:]
}
