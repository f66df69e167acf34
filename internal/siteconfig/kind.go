package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

// section is a kind of item, whatever its Go type.
type section interface {
	info() *kindInfo
	// single reports whether a cluster has at most one item of the kind.
	single() bool
	// identify decodes an item. It returns its name, and an ID that is equal for all spellings of the name.
	identify(rawItem) (name, id string, err error)
	export(ctx context.Context, c *cluster, secrets bool, b *strings.Builder) error
	// plan adds the changes that the items need.
	plan(ctx context.Context, p *planner, items []rawItem) error
}

// kindInfo is the part of a kind that does not depend on its Go type.
type kindInfo struct {
	name  string
	stage Stage

	// rehearsed means that put writes only to cluster.docs, so a run on an overlay validates the change.
	rehearsed bool
	// await, unless it is nil, waits until the gateways have the changes.
	await func(context.Context, *admin.Conn) error
}

func (k *kindInfo) info() *kindInfo { return k }

// kind describes the items of type T. In its functions, want is the item of the file, and have is the
// item of the cluster or nil. Only read and either put or editTargets are required.
type kind[T any] struct {
	kindInfo
	// nameOf is nil for a single item.
	nameOf func(*T) string
	// fold returns the ID for a name. By default, the name is the ID.
	fold func(string) string
	read func(context.Context, *cluster) ([]T, error)
	// blank reports that an item has no settings, so that it is neither exported nor extra.
	blank func(*T) bool
	// external reports that another system creates and deletes an item, so that it is never extra.
	external func(*T) bool
	// clean normalizes want before the comparison.
	clean func(ctx context.Context, r *review, want, have *T) error
	// weakens returns the restrictions that a change weakens.
	weakens func(ctx context.Context, r *review, want, have *T) (weakening.Effects, error)
	// check validates a change.
	check func(ctx context.Context, r *review, want, have *T) error
	put   func(ctx context.Context, c *cluster, want, have *T) error
	// editTargets replaces put for a part of the iSCSI configuration. Its changes are rehearsed and applied in batches.
	editTargets func(ctx context.Context, c *cluster, all *admin.Targets, want, have *T) error
}

// onUpdate makes kind.weakens of a comparison. A new item weakens nothing.
func onUpdate[T any](compare func(was, now *T) weakening.Effects) func(context.Context, *review, *T, *T) (weakening.Effects, error) {
	return func(_ context.Context, _ *review, want, have *T) (weakening.Effects, error) {
		if have == nil {
			return nil, nil
		}
		return compare(have, want), nil
	}
}

func (k *kind[T]) single() bool { return k.nameOf == nil }

// header returns the first line of an item.
func (k *kind[T]) header() string {
	if k.single() {
		return "[" + k.name + "]"
	}
	return "[[" + k.name + "]]"
}

func (k *kind[T]) names(item *T) (name, id string) {
	if k.single() {
		return "", ""
	}
	if name = k.nameOf(item); k.fold != nil {
		return name, k.fold(name)
	}
	return name, name
}

// has reports whether a setting has one of some traits.
func (k *kind[T]) has(key string, traits field.Trait) bool {
	for _, m := range membersOf(reflect.TypeFor[T]()) {
		if m.key == key && m.row != nil {
			return m.row.Has(traits)
		}
	}
	return false
}

// decode returns an item of a file. It takes the omitted settings that are kept from have.
func (k *kind[T]) decode(raw rawItem, have *T) (*T, error) {
	v := defaultOf(reflect.TypeFor[T]())
	for _, f := range membersOf(v.Type()) {
		if have != nil && k.has(f.key, field.Kept|field.Assigned|field.Secret) {
			v.FieldByIndex(f.index).Set(reflect.ValueOf(have).Elem().FieldByIndex(f.index))
		}
	}
	return v.Addr().Interface().(*T), decode(raw, v)
}

func (k *kind[T]) encode(item *T) table {
	return encode(reflect.ValueOf(item).Elem(), func(key string) bool { return k.has(key, field.Kept|field.Required) })
}

func (k *kind[T]) identify(raw rawItem) (name, id string, err error) {
	item, err := k.decode(raw, nil)
	for _, m := range membersOf(reflect.TypeFor[T]()) {
		if raw[m.key] == nil && err == nil && k.has(m.key, field.Required) {
			err = fmt.Errorf("the setting %s is missing", m.key)
		}
	}
	name, id = k.names(item)
	return name, id, err
}

func (k *kind[T]) export(ctx context.Context, c *cluster, secrets bool, b *strings.Builder) error {
	items, err := k.read(ctx, c)
	if err != nil {
		return err
	}
	for i := range items {
		if k.blank != nil && k.blank(&items[i]) {
			continue
		}
		t := k.encode(&items[i])
		t.settings = slices.DeleteFunc(t.settings, func(s setting) bool { return !secrets && k.has(s.key, field.Secret) })
		t.write(b, k.name, k.header(), "")
	}
	return nil
}

func (k *kind[T]) plan(ctx context.Context, p *planner, items []rawItem) error {
	current, err := k.read(ctx, p.live)
	if err != nil {
		return err
	}
	unlisted := map[string]*T{}
	for i := range current {
		_, id := k.names(&current[i])
		unlisted[id] = &current[i]
	}
	first := len(p.changes)
	for _, raw := range items {
		name, id, err := k.identify(raw)
		if err != nil {
			return err
		}
		r := &review{planner: p, raw: raw, change: Change{Kind: k.name, Name: name, kind: &k.kindInfo}}
		if err := r.conclude(ctx, k.review(ctx, r, unlisted[id])); err != nil {
			return err
		}
		delete(unlisted, id)
	}
	if err := p.batchTargetEdits(ctx, p.changes[first:]); err != nil {
		return err
	}
	for i := range current {
		item := &current[i]
		if k.blank != nil && k.blank(item) || k.external != nil && k.external(item) {
			continue
		}
		if name, id := k.names(item); p.extras && unlisted[id] != nil {
			p.changes = append(p.changes, Change{Kind: k.name, Name: name, Action: Extra})
		}
	}
	return nil
}

// review compares an item of a file with the cluster's item, and validates the change.
func (k *kind[T]) review(ctx context.Context, r *review, have *T) error {
	if r.change.Action = Create; have != nil {
		r.change.Action = Update
	}
	want, err := k.decode(r.raw, have)
	if err == nil && k.clean != nil {
		err = k.clean(ctx, r, want, have)
	}
	if err != nil {
		return err
	}
	if have != nil {
		if r.change.Settings = k.compare(want, have); len(r.change.Settings) == 0 {
			return nil
		}
		for _, d := range r.change.Settings {
			if k.has(d.Key, field.Fixed) {
				return errors.New(d.Key + " cannot be changed; correct the file, or remove the item from the cluster first")
			}
		}
	}
	if err := validate(reflect.ValueOf(want).Elem()); err != nil {
		return err
	}
	if k.weakens != nil {
		effects, err := k.weakens(ctx, r, want, have)
		if err != nil {
			return err
		}
		for _, e := range effects.WithoutNotices() {
			r.change.NeedsForce = append(r.change.NeedsForce, e.Text)
		}
	}
	if k.check != nil {
		err = k.check(ctx, r, want, have)
	}
	if err == nil {
		err = r.confirm()
	}
	if err == nil && k.rehearsed {
		err = k.put(ctx, r.rehearsal, want, have)
	}
	if err != nil {
		return err
	}
	if k.editTargets != nil {
		r.change.edit = func(ctx context.Context, c *cluster, all *admin.Targets) error {
			return k.editTargets(ctx, c, all, want, have)
		}
		return nil
	}
	r.change.apply = func(ctx context.Context) error {
		if r.prepare != nil {
			if err := r.prepare(ctx); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		if err := r.live.makeDirectories(ctx, r.directories); err != nil {
			return err
		}
		return k.put(ctx, r.live, want, have)
	}
	return nil
}

// hiddenSecret stands for the value of a secret in a Difference.
const hiddenSecret = "(secret)"

func (k *kind[T]) compare(want, have *T) (differences []Difference) {
	var keys []string
	var values [2]map[string]string
	for side, t := range []table{k.encode(want), k.encode(have)} {
		values[side] = map[string]string{}
		for _, s := range t.flatten() {
			if _, listed := values[0][s.key]; !listed {
				keys = append(keys, s.key)
			}
			values[side][s.key] = s.value
		}
	}
	for _, key := range keys {
		d := Difference{Key: key, File: values[0][key], Cluster: values[1][key]}
		if d.File == d.Cluster {
			continue
		}
		if k.has(key, field.Secret) {
			d.File, d.Cluster = hiddenSecret, hiddenSecret
		}
		differences = append(differences, d)
	}
	return differences
}
