package lockrun

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// wantedEvery is the pause between two queries for waiters.
	wantedEvery = 200 * time.Millisecond
	// conversionsMax limits the queue of conversions.
	conversionsMax = 64
)

// Event is a change that Hold reports.
type Event struct {
	Event string `json:"event"` // held, waits, wanted, refused or lost
	Mode  string `json:"mode,omitempty"`
	Value []byte `json:"value,omitempty"`
	Valid *bool  `json:"value_valid,omitempty"`
	Why   string `json:"why,omitempty"`
}

// Hold holds l and executes the lines of in: "convert MODE [VALUE]" and "release". It releases the lock
// when it reads "release", or when in or ctx ends. Calls of report do not overlap.
func Hold(ctx context.Context, l *client.Lock, in io.Reader, report func(Event)) error {
	h := &holder{lock: l, report: report}
	h.held()
	err := h.serve(ctx, in)
	if gone := unlock(l); err == nil && errors.Is(gone, ashlar.NoSession) {
		err = h.lost()
	}
	return err
}

type holder struct {
	lock *client.Lock

	mu     sync.Mutex // serializes report
	report func(Event)
}

func (h *holder) emit(e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.report(e)
}

func (h *holder) refused(why string) { h.emit(Event{Event: "refused", Why: why}) }

func (h *holder) held() {
	value, valid := h.lock.Value()
	h.emit(Event{Event: "held", Mode: h.lock.Mode().String(), Value: value, Valid: &valid})
}

func (h *holder) lost() error {
	h.emit(Event{Event: "lost"})
	return notRenewed(h.lock)
}

// serve executes commands until it reads "release", the input or ctx ends, or the lock is lost.
func (h *holder) serve(ctx context.Context, in io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go h.watchWanted(ctx)
	commands := make(chan string, conversionsMax)
	waiting, noWait := context.WithCancel(ctx) // ends the wait of conversions
	done := make(chan struct{})
	go func() {
		defer close(done)
		for line := range commands {
			if ctx.Err() == nil {
				h.execute(ctx, waiting, line)
			}
		}
	}()
	err := h.feed(ctx, in, commands)
	close(commands)
	noWait()
	<-done
	return err
}

// feed queues the commands from in.
func (h *holder) feed(ctx context.Context, in io.Reader, commands chan<- string) error {
	lines := readLines(ctx, in)
	for {
		select {
		case line, ok := <-lines:
			if !ok || strings.TrimSpace(line) == "release" {
				return nil
			}
			select {
			case commands <- line:
			default:
				h.refused(fmt.Sprintf("cannot queue another lock conversion: %d conversions are already waiting", conversionsMax))
			}
		case <-h.lock.Lost():
			return h.lost()
		case <-ctx.Done():
			return nil
		}
	}
}

// readLines returns a channel of the lines of r. It is closed when r or ctx ends.
func readLines(ctx context.Context, r io.Reader) <-chan string {
	lines := make(chan string)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(r); s.Scan(); {
			select {
			case lines <- s.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	return lines
}

// watchWanted reports waiters, once for each pair of held and wanted mode.
func (h *holder) watchWanted(ctx context.Context) {
	var said struct{ held, wanted client.LockMode }
	for ctx.Err() == nil {
		wanted, err := h.lock.Wanted(ctx)
		if err != nil {
			return
		}
		if held := h.lock.Mode(); held != said.held || wanted != said.wanted {
			said.held, said.wanted = held, wanted
			h.emit(Event{Event: "wanted", Mode: wanted.String()})
		}
		clock.Sleep(ctx, clock.Real, wantedEvery) // Wanted returns at once while the waiter is still there
	}
}

// execute runs one command. A blocked conversion waits until the context waiting ends.
func (h *holder) execute(ctx, waiting context.Context, line string) {
	verb, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	word, value, _ := strings.Cut(strings.TrimSpace(rest), " ")
	value = strings.TrimSpace(value)
	if verb == "" {
		return
	}
	if verb != "convert" || word == "" {
		h.refused("unknown command: expected convert MODE [VALUE] or release")
		return
	}
	mode, ok := ashlar.ParseLockMode(strings.ToUpper(word))
	if !ok {
		h.refused("unknown lock mode: the modes are NL, CR, CW, PR, PW, EX")
		return
	}
	var err error
	if value != "" {
		err = h.lock.ConvertWith(ctx, mode, []byte(value))
	} else {
		err = h.convertOrWait(ctx, waiting, mode)
	}
	if err == nil {
		h.held()
	} else {
		h.refused(err.Error())
	}
}

// convertOrWait converts the lock. It emits "waits" if the conversion blocks.
func (h *holder) convertOrWait(ctx, waiting context.Context, mode client.LockMode) error {
	if ok, err := h.lock.TryConvert(ctx, mode); err != nil || ok {
		return err
	}
	if waiting.Err() == nil {
		h.emit(Event{Event: "waits", Mode: mode.String()})
		if err := h.lock.Convert(waiting, mode); err == nil || waiting.Err() == nil {
			return err
		}
	}
	return fmt.Errorf("cannot convert lock %s: another client holds it in a mode that conflicts with %v", h.lock.Name(), mode)
}
