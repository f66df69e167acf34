package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// yieldFor is how long a gateway leaves an image to the client that has asked for it. Then the
	// gateway queues for the lock again.
	yieldFor = time.Second
	// idleCheckMax limits the search for the sessions of an image.
	idleCheckMax = 3 * time.Second
)

var errNotOwner = ashlar.E("release image", ashlar.NotExist, "", errors.New("this gateway does not own the image"))

// yield serves wire.YieldImage.
func (s *serving) yield(ctx context.Context, uuid string) error {
	for _, u := range s.guide.Load().units {
		if u.image.uuid != uuid || u.image.own.Load() == nil {
			continue
		}
		done := make(chan error, 1)
		select {
		case u.image.yields <- done:
			return <-done
		case <-u.image.ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return errNotOwner
}

// yield releases the image if it has no sessions. Only keep calls it.
func (i *image) yield(ctx context.Context) error {
	if i.own.Load() == nil {
		return errNotOwner
	}
	if err := i.checkIdle(ctx); err != nil {
		return err
	}
	release, err := i.alone(ctx)
	if err != nil {
		return err
	}
	defer release()
	o, err := i.leave(ctx)
	if err != nil {
		return err
	}
	// An initiator may have logged in and read since the first check. From now on, its commands wait.
	return errors.Join(i.checkIdle(ctx), i.close(o))
}

// checkIdle fails with ashlar.Busy unless it is certain that no target with the image has a session on
// any gateway. It must not lock serving.mu, whose holder may wait for keep.
func (i *image) checkIdle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, idleCheckMax)
	defer cancel()
	s := i.s
	living, done, err := s.conf.Cluster.Others(ctx, s.conf.Name)
	if err != nil {
		return err
	}
	done()
	sessions, err := s.sessionsOf(ctx, living)
	if err != nil {
		return ashlar.E("release image", ashlar.Busy, i.name(), err)
	}
	for _, o := range s.server.Sessions() {
		sessions = append(sessions, report.TargetSession{Target: o.Target, Initiator: o.Initiator.Name})
	}
	for _, o := range sessions {
		if t := s.guide.Load().targets[o.Target]; t != nil && t.has(i) {
			return ashlar.E("release image", ashlar.Busy, i.name(), fmt.Errorf("the image is in use by %s; log that initiator out of %s", o.Initiator, o.Target))
		}
	}
	return nil
}
