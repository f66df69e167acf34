// Package top shows on a terminal what is wrong with a cluster, and what it and its clients do.
package top

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/term"
)

// Control sequences of ECMA-48, and xterm's private modes 1049 (a second screen), 25 (the cursor)
// and 7 (lines wrap).
const (
	enter      = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	leave      = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	home       = "\x1b[H"
	clearLine  = "\x1b[K"
	plainStyle = "\x1b[m"
	bold       = "\x1b[1m"
	inverse    = "\x1b[7m"
	red        = "\x1b[31m"
	green      = "\x1b[32m"
	yellow     = "\x1b[33m"
)

// arrows are the keys that stand for others.
var arrows = strings.NewReplacer("\x1b[A", "k", "\x1b[B", "j", "\x1bOA", "k", "\x1bOB", "j")

// Run shows first, and then what look returns every so often, until ctx ends, look fails or the user
// has seen enough. It leaves the terminal as it was, and a goroutine that reads in.
func (s *Screen) Run(ctx context.Context, in, out *os.File, first *Frame, every time.Duration, look func(context.Context) (*Frame, error)) (err error) {
	was, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return err
	}
	defer func() {
		_, werr := io.WriteString(out, leave)
		err = errors.Join(err, werr, term.Restore(int(in.Fd()), was))
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resized := make(chan os.Signal, 1)
	notifyResize(resized)
	defer signal.Stop(resized)
	keys, frames, failed := make(chan string), make(chan *Frame), make(chan error, 1)
	go readKeys(ctx, in, keys)
	go func() { failed <- follow(ctx, every, look, frames) }()

	for shown, before := first, enter; ; before = "" {
		if _, err := io.WriteString(out, before+s.paint(shown, out)); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case err := <-failed:
			return err
		case <-resized:
		case f := <-frames:
			if !s.paused {
				shown = f
			}
		case typed, ok := <-keys:
			if !ok || s.press(typed) {
				return nil
			}
		}
	}
}

func readKeys(ctx context.Context, in io.Reader, keys chan<- string) {
	defer close(keys)
	for b := make([]byte, 256); ; {
		n, err := in.Read(b)
		if err != nil {
			return
		}
		select {
		case keys <- string(b[:n]):
		case <-ctx.Done():
			return
		}
	}
}

// follow looks apart from the screen, so that keys work while a node is waited for.
func follow(ctx context.Context, every time.Duration, look func(context.Context) (*Frame, error), frames chan<- *Frame) error {
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		f, err := look(ctx)
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case frames <- f:
		}
	}
}

// paint returns what draws a frame over the last one.
func (s *Screen) paint(f *Frame, out *os.File) string {
	width, height, err := term.GetSize(int(out.Fd()))
	if err != nil || width == 0 || height == 0 { // a serial line does not know
		width, height = 80, 24
	}
	var rows []string
	for _, l := range s.fit(f, width, height) {
		if !s.Colour && l.style != bold && l.style != inverse {
			l.style = ""
		}
		rows = append(rows, clearLine+l.style+l.text+plainStyle)
	}
	return home + strings.Join(rows, "\r\n")
}

// press acts on keys, and tells whether one of them ends the program.
func (s *Screen) press(keys string) (quit bool) {
	keys, _, _ = strings.Cut(arrows.Replace(keys), "\x1b") // of a key that means nothing here
	for _, k := range keys {
		switch k {
		case 'q', 'c' & 0x1f, 'd' & 0x1f:
			return true
		case '\t':
			s.View, s.scrolled = after(Views, s.View), 0
		case 's':
			s.Order, s.scrolled = after(Orders, s.Order), 0
		case ' ':
			s.paused = !s.paused
		case 'j':
			s.scrolled++
		case 'k':
			s.scrolled = max(s.scrolled-1, 0)
		}
		for _, v := range Views {
			if k == rune(v[0]) {
				s.View, s.scrolled = v, 0
			}
		}
	}
	return false
}
