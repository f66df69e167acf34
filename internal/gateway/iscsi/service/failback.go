package service

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/report"
)

// Initiators can move an image because they cannot reach its preferred gateway. The image fails back when it has been
// elsewhere for returnAfter, and each of its initiators has been logged in at the preferred gateway for as long. It
// fails back at most once in returnEvery. Initiators that move it again have a reason that the gateway cannot see, so
// they keep it.
const (
	returnAfter = 10 * time.Minute
	returnEvery = 24 * time.Hour
	returnLooks = 20 // in returnAfter
)

// mayReturn reports whether an image is due to fail back.
func mayReturn(o *state.ImageOwner, now time.Time, after time.Duration) bool {
	return o.Followed && now.Sub(time.Unix(o.Since, 0)) >= after && now.Sub(time.Unix(o.Returned, 0)) >= returnEvery
}

// failBack lets the gateways place the image again, if initiators have moved it and can also reach its preferred
// gateway.
func (i *image) failBack(ctx context.Context) {
	now, after := time.Now(), cmp.Or(i.s.conf.back, returnAfter)
	if i.own.Load() == nil || now.Sub(i.looked) < after/returnLooks {
		return
	}
	i.looked = now
	g, o, ok := i.s.view.preferredOf(i.uuid)
	if !ok || !mayReturn(&o, now, after) {
		return
	}
	there, err := i.s.sessionsAt(ctx, g.Addr)
	if err != nil || !i.reachedAt(there, now.Add(-after)) {
		return
	}
	err = state.ChangeImageOwner(ctx, i.s.docs, i.uuid, func(o *state.ImageOwner) {
		if mayReturn(o, now, after) {
			o.Wanted, o.Followed, o.Returned = "", false, now.Unix()
		}
	})
	i.s.conf.Logger.Info("moving an image back to its preferred gateway, where its initiators are also logged in", "image", i.name(), "to", g.Name, "err", err)
}

// reachedAt tells whether all initiators that are logged in to the image here have been
// logged in at another gateway since a time.
func (i *image) reachedAt(there []report.TargetSession, since time.Time) bool {
	targets := i.s.guide.Load().targets
	for _, o := range i.s.server.Sessions() {
		t := targets[o.Target]
		if t == nil || !t.has(i) {
			continue
		}
		if !slices.ContainsFunc(there, func(x report.TargetSession) bool {
			return x.Target == o.Target && x.Initiator == o.Initiator.Name && x.Since <= since.UnixNano()
		}) {
			return false
		}
	}
	return true
}

// has tells whether a unit of the target is made of an image.
func (t *target) has(i *image) bool {
	for _, o := range *t.images.Load() {
		if o == i {
			return true
		}
	}
	return false
}
