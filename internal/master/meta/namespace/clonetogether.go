package namespace

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NeedFreezes is the error of a wire.CloneTogether whose sources are not frozen yet. The leader takes the
// steps of a NeedLayerChange for all of them, and ends all in one batch. No source accepts writes between its
// freeze and that batch, so the clones are a state that existed.
//
// The operation is not stored with the freezes. A new leader ends them one by one without clones,
// and the client's retry begins again.
type NeedFreezes struct{ List []*NeedLayerChange }

func (*NeedFreezes) Error() string { return "the images must first be frozen" }

// Unwrap makes a NeedFreezes that reaches a client a refusal to be retried.
func (*NeedFreezes) Unwrap() error { return ashlar.NotReady }

// cloneTogether evaluates wire.CloneTogether.
func (o *Op) cloneTogether(m *wire.CloneTogether) (wire.Message, error) {
	o.Name = "clone"
	need := new(NeedFreezes)
	for n, c := range m.List {
		src, err := o.File(c.Source)
		if err != nil {
			return nil, err
		}
		v, err := o.Volume(src.Volume)
		if err != nil {
			return nil, err
		}
		// Other files may share their data with volume snapshots, whose leases this operation does not recall.
		if !IsImageVolume(v) || c.Replace || slices.ContainsFunc(m.List[:n], func(x wire.Clone) bool { return x.Source == c.Source }) {
			return nil, o.Reject(ashlar.Invalid, "the request must name different images, and new files for their clones")
		}
		var freeze *NeedLayerChange
		if _, err := o.freeze(src); errors.As(err, &freeze) && !freeze.Pending {
			need.List = append(need.List, freeze)
		} else if err != nil {
			return nil, err
		}
	}
	if len(need.List) > 0 {
		return nil, need
	}
	evaluator := Evaluator{Buckets: o.Buckets}
	for n := range m.List {
		// An Op counts usage in one volume only, and each pool has its own volume for images.
		_, note, _, err := evaluator.Evaluate(o.Tx, o.Env, &Call{Session: o.Session, Cred: o.Cred, By: o.By, Body: &m.List[n]})
		if err != nil {
			return nil, ashlar.E(o.Name, ashlar.IO, "", errors.New(err.Error())) // this kind takes the whole operation back
		}
		o.Log(note)
	}
	return &wire.Empty{}, nil
}
