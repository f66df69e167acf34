// Package browser has tests use the console in Chromium, as a person does.
//
// axe/ has axe-core 4.14.1 of Deque Systems, compressed and otherwise as published, with its licences.
package browser

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"crypto/x509"
	_ "embed" // axe
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/ashlarfs/ashlar/test/harness"
)

// patience is how long anything may take on a busy machine.
const patience = 90 * time.Second

//go:embed axe/axe.min.js.gz
var axe []byte

// Browser is one with one tab. What goes wrong in it ends the test.
type Browser struct {
	t   testing.TB
	ctx context.Context
}

// Start starts a browser for one test, which fails if a script does, or a page breaks its own policy.
// It reaches nothing but the loopback, and accepts the keys of the trusted certificates.
func Start(t testing.TB, trusted ...*x509.Certificate) *Browser {
	t.Helper()
	var keys []string
	for _, c := range trusted {
		sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
		keys = append(keys, base64.StdEncoding.EncodeToString(sum[:]))
	}
	ctx, end := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.NoSandbox, chromedp.DisableGPU, chromedp.WSURLReadTimeout(patience), chromedp.Flag("ignore-certificate-errors-spki-list", strings.Join(keys, ",")),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	ctx, closeTab := chromedp.NewContext(ctx)
	var wg sync.WaitGroup
	t.Cleanup(func() {
		closeTab()
		end()
		wg.Wait()
	})
	if err := chromedp.Do(ctx); errors.Is(err, exec.ErrNotFound) {
		t.Fatal("this test needs a browser: install the package chromium, or run scripts/deps.sh")
	} else if err != nil {
		t.Fatal(err)
	}
	said := chromedp.Console(ctx)
	wg.Go(func() {
		for m, err := range said {
			if err != nil { // the browser has ended
				return
			}
			if m.Type == chromedp.ConsoleException || strings.Contains(m.Text, "Content Security Policy") {
				t.Errorf("the browser says: %s", m.Text)
			}
		}
	})
	b := &Browser{t, ctx}
	b.Screen(1440, 900, "light")
	return b
}

func try[T any](b *Browser, a chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, a)
}

func run[T any](b *Browser, a chromedp.Action[T]) T {
	b.t.Helper()
	v, err := try(b, a)
	b.check(err)
	return v
}

func (b *Browser) check(err error) {
	b.t.Helper()
	if err != nil {
		text, _ := try(b, chromedp.Evaluate[string](`location.href + "\n" + document.querySelector("main").innerText`)) // if there is one
		b.t.Fatalf("%v\nthe page: %.3000s", err, text)
	}
}

// Screen sets its size, and whether the system is "light" or "dark".
func (b *Browser) Screen(width, height int64, scheme string) {
	b.t.Helper()
	run(b, chromedp.EmulateViewport(width, height))
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	b.check(err)
}

// NoScripts keeps those of pages from running.
func (b *Browser) NoScripts() {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	b.check(err)
}

// Open goes to an address.
func (b *Browser) Open(url string) {
	b.t.Helper()
	run(b, chromedp.Navigate(url))
}

// SignIn follows what `ashlar console login` has printed.
func (b *Browser) SignIn(link string) {
	b.t.Helper()
	b.Open(strings.TrimSpace(link))
	b.Follow("button")
}

// Press has the keyboard press keys on what a selector finds.
func (b *Browser) Press(selector, keys string) {
	b.t.Helper()
	b.pressOn(fmt.Sprintf(`document.querySelector(%q)`, selector), keys)
}

// pressOn is Press for the element that an expression returns.
func (b *Browser) pressOn(element, keys string) {
	b.t.Helper()
	b.Await(fmt.Sprintf(`(e => (e.focus(), e === document.activeElement))(%s)`, element))
	run(b, chromedp.KeyEvent(keys))
}

// Choose gives a field for files one with a name and a content.
func (b *Browser) Choose(selector, name string, content []byte) {
	b.t.Helper()
	file := filepath.Join(b.t.TempDir(), name)
	b.check(os.WriteFile(file, content, 0o600))
	run(b, chromedp.SetUploadFiles(selector, []string{file}))
}

// Download presses Enter on a link that saves a file, and returns the file's content. The link must choose the file's name.
func (b *Browser) Download(selector, file string) (content []byte) {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: filepath.Dir(file)})
	b.check(err)
	b.Press(selector, "\r")
	b.check(harness.Await(b.ctx, "the download of "+file, func() bool {
		content, _ = os.ReadFile(file) // it appears when it is complete
		return len(content) > 0
	}))
	return content
}

// Follow presses Enter on a link or button, and waits for the next page.
func (b *Browser) Follow(selector string) {
	b.t.Helper()
	b.FollowElement(fmt.Sprintf(`document.querySelector(%q)`, selector))
}

// FollowElement is Follow for the element that an expression returns.
func (b *Browser) FollowElement(element string) {
	b.t.Helper()
	b.Eval(`window.left = true`)
	b.pressOn(element, "\r")
	b.Await(`!window.left && document.readyState === "complete"`)
}

// Point moves the pointer to the middle of something.
func (b *Browser) Point(selector string) {
	b.t.Helper()
	at := run(b, chromedp.Evaluate[[2]float64](fmt.Sprintf(`(r => [r.x + r.width/2, r.y + r.height/2])(document.querySelector(%q).getBoundingClientRect())`, selector)))
	run(b, chromedp.MouseClickXY(at[0], at[1]))
}

// Eval returns the value of an expression as text.
func (b *Browser) Eval(expression string) string {
	b.t.Helper()
	return run(b, chromedp.Evaluate[string]("String("+expression+")"))
}

// Await waits until an expression is true.
func (b *Browser) Await(expression string) {
	b.t.Helper()
	b.check(harness.Await(b.ctx, expression, func() bool {
		ok, _ := try(b, chromedp.Evaluate[bool]("Boolean("+expression+")")) // not while a page is being left
		return ok
	}))
}

// Sees waits until something that a selector finds is visible with a text in it. It loads nothing.
func (b *Browser) Sees(selector, text string) {
	b.t.Helper()
	b.Await(fmt.Sprintf(`[...document.querySelectorAll(%q)].some(e => e.checkVisibility() && e.textContent.includes(%q))`, selector, text))
}

// Picture returns what is on the screen as PNG.
func (b *Browser) Picture() []byte {
	b.t.Helper()
	return run(b, chromedp.CaptureScreenshot())
}

// Barriers returns what axe-core finds wrong with the page for people with disabilities, and says
// so if the page is wider than the screen.
func (b *Browser) Barriers() []string {
	b.t.Helper()
	if b.Eval("typeof axe") == "undefined" {
		z, err := gzip.NewReader(bytes.NewReader(axe))
		b.check(err)
		script, err := io.ReadAll(z)
		b.check(err)
		run(b, chromedp.Evaluate[bool](string(script)+";true"))
	}
	found := run(b, chromedp.Evaluate[[]string](`axe.run({preload: false, resultTypes: ["violations"]}).then(r =>
		r.violations.map(v => v.id + ": " + v.nodes[0].html + ": " + v.nodes[0].failureSummary))`, chromedp.EvalAwaitPromise))
	if b.Eval("document.documentElement.scrollWidth > innerWidth") == "true" {
		found = append(found, "it is wider than the screen")
	}
	return append(found, b.CutOff()...)
}

// CutOff describes each table that is wider than its place on the page.
func (b *Browser) CutOff() []string {
	b.t.Helper()
	return run(b, chromedp.Evaluate[[]string](`[...document.querySelectorAll("table")].filter(e => e.offsetWidth > e.parentNode.clientWidth + 1).map(e =>
		"the table " + e.ariaLabel + " needs " + e.offsetWidth + " pixels, but has " + e.parentNode.clientWidth)`))
}
