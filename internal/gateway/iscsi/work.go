package iscsi

import "time"

// job is what a worker does.
type job interface{ do() }

type jobFunc func()

func (f jobFunc) do() { f() }

// work does a job in a goroutine that is waiting for one, or in a new one. What
// is in the command window bounds how many there are.
func (s *Server) work(j job) {
	select {
	case s.jobs <- j:
	default:
		s.running.Add(1)
		go s.worker(j)
	}
}

func (s *Server) worker(j job) {
	defer s.running.Done()
	for {
		j.do()
		if s.idle.Add(1) > idleWorkers {
			s.idle.Add(-1)
			return
		}
		select {
		case j = <-s.jobs:
			s.idle.Add(-1)
		case <-s.done:
			return
		}
	}
}

// inlineMax is how long a command may take so that running it at once is
// cheaper than handing it over.
const inlineMax = 40 * time.Microsecond

// trialFirst and trialMax are after how many commands that went to workers a reader
// runs one itself, to see whether they still take long.
const (
	trialFirst = 16
	trialMax   = 1024
)

// shareMin is the duration of commands from which a worker runs some concurrently with the reader. Shorter commands are
// not worth waking a thread.
const shareMin = 10 * time.Microsecond

// hands tells whether a command goes to a worker, because others wait and commands
// take long. The longer they do, the rarer the trials are. Of those that are neither
// short nor long one worker takes what it can, if the reader has another one to run
// meanwhile.
func (c *conn) hands(r *request, more bool) bool {
	cost := c.sess.cost.Load()
	if cost <= int64(inlineMax) {
		c.trial, c.handed = trialFirst, 0
		if !more || cost < int64(shareMin) || !c.helped.CompareAndSwap(false, true) {
			return false
		}
		r.helps = c
		return true
	}
	if c.handed++; c.handed < c.trial {
		return true
	}
	c.trial, c.handed = min(2*c.trial, trialMax), 0
	return false
}

// learn keeps how long commands take that a reader runs: what workers do side by
// side takes longer the more they are. It follows short ones fast and long ones
// slowly: one that was long because the machine had other work says little.
func (s *session) learn(took time.Duration) {
	old := s.cost.Load()
	d := int64(min(took, 8*inlineMax)) - old
	if d > 0 {
		d /= 32
	} else {
		d /= 4
	}
	s.cost.Store(old + d)
}

// A connection's reader runs a command itself when nothing else waits, or when
// commands are so short that handing them over costs more. If one takes long all
// the same, another goroutine reads on:
//
//	role  even: the reader reads   odd: it runs a command
//
// Whoever raises an odd role is the reader from then on.

// relieveEvery is how often commands that readers run are looked at; one that is
// seen twice takes long. relieveIdle is the same while there are none.
const (
	relieveEvery = 5 * time.Millisecond
	relieveIdle  = 20 * time.Millisecond
)

// relieve reads on in place of readers whose command takes long.
func (s *Server) relieve() {
	every := relieveIdle
	t := time.NewTimer(every)
	defer t.Stop()
	for {
		select {
		case <-s.done:
			return
		case <-t.C:
		}
		every = relieveIdle
		s.mu.Lock()
		for c := range s.conns {
			role := c.role.Load()
			if role != c.roleSeen {
				every = relieveEvery
			} else {
				c.readOn()
			}
			c.roleSeen = role
		}
		s.mu.Unlock()
		t.Reset(every)
	}
}

// readOn has another goroutine read if the reader runs a command.
func (c *conn) readOn() {
	role := c.role.Load()
	if role&1 == 0 || !c.role.CompareAndSwap(role, role+1) {
		return
	}
	c.server.running.Add(1)
	go func() {
		defer c.server.running.Done()
		c.serve()
	}()
}
