package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/sys/forwarded"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// LinkPath is what precedes the token in a link that signs in.
const LinkPath = "/sign-in?link="

func remote(r *http.Request) netip.Addr {
	a, _ := netip.ParseAddrPort(r.RemoteAddr) // it is of TCP
	return a.Addr().Unmap()
}

// clientAddr returns the address of a request's client, which may be behind trusted proxies.
func (c *Console) clientAddr(r *http.Request) netip.Addr {
	client, _ := forwarded.Client(remote(r), r.Header, c.conf.Gate.Proxies()) // a malformed header counts against the proxy
	return cmp.Or(client, remote(r))
}

// private tells whether nobody else hears a request. If not, it sends the client to TLS.
func private(w http.ResponseWriter, r *http.Request) bool {
	if r.TLS != nil || remote(r).IsLoopback() {
		return true
	}
	http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusSeeOther)
	return false
}

// ownMachine tells whether a request is of a program on this machine: not one that a proxy says
// it has passed on, nor one of a browser that takes this machine for some site.
func ownMachine(r *http.Request) bool {
	host := (&url.URL{Host: r.Host}).Hostname()
	addr, _ := netip.ParseAddr(host)
	return remote(r).IsLoopback() && (host == "localhost" || addr.IsLoopback()) && r.Header.Get("X-Forwarded-For")+r.Header.Get("Forwarded") == ""
}

// Guard lets programs through to h: those of this machine, and others with the password of a user.
func (c *Console) Guard(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !private(w, r) {
			return
		}
		if _, ok := c.conf.Gate.Who(c.token(r)); !ok && !ownMachine(r) {
			err := errors.New("metrics require the name and password of a console user: create one with `ashlar console user add prometheus`")
			if name, password, ok := r.BasicAuth(); ok {
				_, err = c.conf.Gate.Verify(r.Context(), name, password, c.clientAddr(r))
			}
			if err != nil {
				w.Header().Set("WWW-Authenticate", `Basic realm="Ashlar", charset="UTF-8"`)
				http.Error(w, err.Error(), c.refused(r, err, http.StatusUnauthorized))
				return
			}
		}
		admit(r)
		h.ServeHTTP(w, r)
	})
}

// refused notes that somebody was not let in, and returns the status: usual, unless they are to wait.
func (c *Console) refused(r *http.Request, err error, usual int) int {
	c.refusals.Warn("rejected a login to the console", "addr", c.clientAddr(r), "err", err)
	if errors.Is(err, access.ErrGuesses) {
		return http.StatusTooManyRequests
	}
	return usual
}

// cookie is that of a login. Browsers tell no ports apart, so its name has the cluster's.
func (c *Console) cookie(r *http.Request, token string, valid time.Duration) *http.Cookie {
	k := &http.Cookie{
		Name: "ashlar-" + c.conf.ClusterID, Value: token, Path: "/", MaxAge: int(valid.Seconds()),
		HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
	}
	if k.Secure {
		k.Name = "__Host-" + k.Name
	}
	return k
}

func (c *Console) token(r *http.Request) string {
	if k, err := r.Cookie(c.cookie(r, "", 0).Name); err == nil {
		return k.Value
	}
	return ""
}

// pageView is a request of a user who has signed in.
type pageView struct {
	*Console
	w             http.ResponseWriter
	r             *http.Request
	query         url.Values
	who           access.Login
	*clusterState // nil before loadState

	submission string // identifies the form that it has sent; see once
}

func (c *Console) signedIn(serve func(*pageView)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, ok := c.conf.Gate.Who(c.token(r))
		if !ok && live(r) && !c.conf.Gate.Informed() { // an open page outwaits the start of its node
			http.Error(w, access.ErrUninformed.Error(), http.StatusServiceUnavailable)
			return
		}
		if !ok {
			c.toSignIn(w, r)
			return
		}
		admit(r)
		serve(&pageView{Console: c, w: w, r: r, query: r.URL.Query(), who: who})
	})
}

// toSignIn sends a visitor without a login to the sign-in page, which leads back to the requested page.
func (c *Console) toSignIn(w http.ResponseWriter, r *http.Request) {
	q := url.Values{}
	if j := c.jobs.find(r.PathValue("id"), c.token(r)); j != nil { // another login cannot see the result
		if q.Set("back", j.back); j.over() && j.err == nil {
			q.Set("done", "1")
		}
	} else if r.Method == http.MethodGet && r.URL.RequestURI() != "/" {
		q.Set("back", r.URL.RequestURI())
	}
	http.Redirect(w, r, strings.TrimSuffix("/sign-in?"+q.Encode(), "?"), http.StatusSeeOther)
}

// actor is a person as the event log has them.
func (c *Console) actor(who access.Login, r *http.Request) string {
	return fmt.Sprintf("console %s from %s", who.Name, c.clientAddr(r))
}

// MadeBy reports whether an event names a console user as its actor.
func MadeBy(e *admin.Event, user string) bool {
	return strings.HasPrefix(e.Host, "console "+user+" from ")
}

// within returns a path of the console, and "/" for what would lead a browser elsewhere.
func within(path string) string {
	if _, err := url.Parse(path); err != nil || !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") || strings.Contains(path, `\`) {
		return "/"
	}
	return path
}

// signInPage has the data of the sign-in page.
type signInPage struct {
	Theme, Back, Link, Name, Error string
	Done                           bool // a successful change has ended the visitor's login
}

// showSignIn does not use a link up: programs for mail and chat fetch those that they see.
func (c *Console) showSignIn(w http.ResponseWriter, r *http.Request) {
	c.render(w, r, http.StatusOK, "door", signInPage{Theme: theme(r), Back: within(r.FormValue("back")), Link: r.FormValue("link"), Done: r.FormValue("done") != ""})
}

func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	d := signInPage{Theme: theme(r), Back: within(r.PostFormValue("back")), Name: strings.TrimSpace(r.PostFormValue("name"))}
	var (
		who   access.Login
		token string
		err   error
	)
	if link := r.PostFormValue("link"); link != "" {
		who, token, err = c.conf.Gate.Redeem(r.Context(), link, c.clientAddr(r))
	} else {
		who, token, err = c.conf.Gate.SignIn(r.Context(), d.Name, r.PostFormValue("password"), c.clientAddr(r))
	}
	if err != nil {
		d.Error = capital(err.Error()) + "."
		c.render(w, r, c.refused(r, err, http.StatusForbidden), "door", d)
		return
	}
	c.conf.Record(c.actor(who, r), wire.Event{Kind: wire.EventConsole, Subject: who.Name, What: "signed in as " + string(who.Role)})
	http.SetCookie(w, c.cookie(r, token, access.LoginValid))
	http.Redirect(w, r, d.Back, http.StatusSeeOther)
}

func (v *pageView) signOut() {
	v.backupKeys.set(v.token(v.r), nil)
	v.conf.Gate.SignOut(v.r.Context(), v.token(v.r))
	http.SetCookie(v.w, v.cookie(v.r, "", -time.Second))
	http.Redirect(v.w, v.r, "/sign-in", http.StatusSeeOther)
}
