package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"sync"
	"time"
)

const (
	answersMax    = 128
	answerKept    = 10 * time.Minute // after it was last wanted
	answerTimeout = 20 * time.Second
)

var (
	errNoAnswer = errors.New("the cluster has not responded yet")
	errBusy     = errors.New("this node's console is overloaded; try again in a moment")
)

// memo has the last answer to each question that pages put to the cluster. A question is under
// way once, however many want it, and is not given up when they stop waiting.
type memo struct {
	mu        sync.Mutex
	questions map[string]*question
	outdated  time.Time // what was asked before is
}

type question struct {
	answer
	pending chan struct{} // closed when answered; nil if it is not under way
	since   time.Time     // when it was last put
	forget  *time.Timer
}

type answer struct {
	value any
	err   error
	asked time.Time
}

// need is how new an answer should be, and how long after it was asked for an older one will do.
type need struct{ age, wait time.Duration }

// outdate has all questions be put again.
func (m *memo) outdate() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outdated = time.Now()
}

// recall returns an answer, and when it was asked for. Without the time to wait nothing is asked.
func recall[T any](v *pageView, key string, n need, ask func(context.Context) (T, error)) (T, time.Time, error) {
	a := v.answers.get(v.ctx, key, n, func(ctx context.Context) (any, error) { return ask(ctx) })
	value, _ := a.value.(T) // or there is an error
	return value, a.asked, a.err
}

func (m *memo) get(ctx context.Context, key string, n need, ask func(context.Context) (any, error)) answer {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.question(key)
	if q == nil {
		return answer{err: errBusy}
	}
	outdated := m.outdated
	if n.wait == 0 || time.Since(q.asked) < n.age && !q.asked.Before(outdated) {
		return q.answer
	}
	for {
		if q.pending == nil {
			m.put(ctx, q, ask)
		}
		pending, late := q.pending, time.After(n.wait-time.Since(q.since))
		m.mu.Unlock()
		select {
		case <-pending:
		case <-late:
		}
		m.mu.Lock()
		if q.pending == pending || !q.asked.Before(outdated) {
			return q.answer
		}
	}
}

// question finds or makes one, nil if there is no room. mu must be held.
func (m *memo) question(key string) *question {
	if q := m.questions[key]; q != nil {
		q.forget.Reset(answerKept)
		return q
	}
	if len(m.questions) >= answersMax {
		maps.DeleteFunc(m.questions, func(_ string, q *question) bool { return q.pending == nil && q.forget.Stop() })
	}
	if len(m.questions) >= answersMax {
		return nil
	}
	if m.questions == nil {
		m.questions = map[string]*question{}
	}
	m.questions[key] = &question{answer: answer{err: errNoAnswer}, forget: time.AfterFunc(answerKept, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.questions, key)
	})}
	return m.questions[key]
}

// put asks. mu must be held.
func (m *memo) put(ctx context.Context, q *question, ask func(context.Context) (any, error)) {
	q.pending, q.since = make(chan struct{}), time.Now()
	go func() {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		var value any
		err := contain(func() (err error) {
			value, err = ask(ctx)
			return err
		})
		m.mu.Lock()
		defer m.mu.Unlock()
		close(q.pending)
		q.answer, q.pending = answer{value, err, q.since}, nil
	}()
}

// contain turns a panic into an error, as package http does for its own goroutines: a fault in
// showing something must not end a node that keeps data.
func contain(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("internal error in Ashlar, please report it: %v\n%s", p, debug.Stack())
		}
	}()
	return f()
}
