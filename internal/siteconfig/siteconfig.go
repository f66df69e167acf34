// Package siteconfig exports the configuration of a cluster as a TOML file, compares a file with a
// cluster, and applies it.
//
// A file lists items, such as a pool or a share. Each kind of item is a row of the table kinds, and
// changes the cluster through the same workflows as its command. Apply never removes an item.
//
// To restore a site, apply [Storage], restore the volumes and images, and then apply [Services] and [Jobs].
package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
)

// Stage is a part of the configuration that can be applied separately, after the stages before it.
type Stage string

// The stages.
const (
	Storage  Stage = "storage"  // encryption, disk labels, pools, tiers and empty volumes
	Images   Stage = "images"   // empty images
	Services Stage = "services" // everything that is in no other stage
	Jobs     Stage = "jobs"     // snapshot schedules and backup jobs, which start at once
)

// Stages lists the stages in order.
var Stages = []Stage{Storage, Images, Services, Jobs}

// Action says how an item differs between a file and a cluster.
type Action string

// The actions.
const (
	Create Action = "create" // only the file has the item
	Update Action = "update" // some settings differ
	Extra  Action = "extra"  // only the cluster has the item
	Manual Action = "manual" // only an administrator can remove the difference
)

// Change is one difference between a file and a cluster. It contains no secret.
type Change struct {
	Kind   string `json:"kind"`
	Name   string `json:"name,omitempty"` // empty if a cluster has only one item of the kind
	Action Action `json:"action"`
	// Settings lists the differences of an Update.
	Settings []Difference `json:"settings,omitempty"`
	// Notes describe side effects, or the steps of a Manual change.
	Notes []string `json:"notes,omitempty"`
	// NeedsForce lists the effects that weaken a restriction or endanger data. They need Options.Force.
	NeedsForce []string `json:"needs_force,omitempty"`
	// Error says why the change is invalid or has failed.
	Error   string `json:"error,omitempty"`
	Applied bool   `json:"applied"`

	kind  *kindInfo
	apply func(context.Context) error // nil unless the change is valid
	edit  targetEdit                  // nil unless the change is to the iSCSI configuration

	unconfirmed bool // Error asks for Options.Force
}

// ForcedFirst returns the changes that need Options.Force, followed by the others.
func ForcedFirst(changes []Change) []Change {
	changes = slices.Clone(changes)
	slices.SortStableFunc(changes, func(a, b Change) int { return min(len(b.NeedsForce), 1) - min(len(a.NeedsForce), 1) })
	return changes
}

// Item names the changed item, as in "pool fast".
func (c *Change) Item() string { return strings.TrimSpace(c.Kind + " " + ashlar.Printable(c.Name)) }

// Applicable reports whether the change is a valid Create or Update.
func (c *Change) Applicable() bool { return c.apply != nil }

// Difference is a setting with its two values in TOML. An empty value is the default.
type Difference struct {
	Key     string `json:"key"`
	Cluster string `json:"cluster"`
	File    string `json:"file"`
}

// ExportOptions configure [Export].
type ExportOptions struct {
	// Secrets includes passwords, their hashes and secret keys.
	Secrets bool
	// Warn, unless it is nil, learns of each item or secret that cannot be exported.
	Warn func(string)
}

// Export returns the configuration of a cluster. The same configuration always gives the same text.
func Export(ctx context.Context, c *client.Client, o ExportOptions) ([]byte, error) {
	live, err := openCluster(ctx, c, o.Warn)
	if err != nil {
		return nil, err
	}
	var b strings.Builder
	b.WriteString(exportHeading + keysHeading)
	if o.Secrets {
		b.WriteString("# This file contains secrets.\n")
	}
	fmt.Fprintf(&b, "%s = %d\n", formatKey, format)
	for _, k := range kinds {
		if err := k.export(ctx, live, o.Secrets, &b); err != nil {
			return nil, fmt.Errorf("cannot export the configuration: %s: %w", k.info().name, err)
		}
	}
	return []byte(b.String()), nil
}

// gapsShown is how many references to missing data the warnings of a backup name.
const gapsShown = 4

// ExportForBackup is [Export] with secrets. It is a [job.ExportFunc].
func ExportForBackup(ctx context.Context, c *client.Client, contents job.Contents, warn func(string)) ([]byte, error) {
	text, err := Export(ctx, c, ExportOptions{Secrets: true, Warn: warn})
	if err != nil {
		return nil, err
	}
	clients, err := secretClientComments(ctx, c.Admin())
	if err != nil {
		return nil, err
	}
	text = append(clients, text...)
	f, err := Parse("the configuration", text)
	if err != nil { // the data is still worth a backup
		warn("a restore of the site will fail: " + errorText(err))
		return text, nil
	}
	notes := f.RestrictToBackup(contents)
	for _, note := range notes[:min(len(notes), gapsShown)] {
		warn("in a restore of the site, " + note)
	}
	if more := len(notes) - gapsShown; more > 0 {
		warn(fmt.Sprintf("%d more parts of the configuration refer to data that the backup does not contain", more))
	}
	return text, nil
}

// Diff returns the differences between a file and a cluster. It compares only the secrets that the file has.
func Diff(ctx context.Context, c *client.Client, f *File) ([]Change, error) {
	return plan(ctx, c, f, Options{Force: true}, true)
}

// Options configure [Apply].
type Options struct {
	// Stages restricts the changes to some stages. Empty selects all.
	Stages []Stage
	// Skip, unless it is nil, selects changes that are neither made nor reported.
	Skip func(*Change) bool
	// DryRun validates and returns the changes, but makes none.
	DryRun bool
	// Force allows the changes that reduce redundancy, make stored data expire sooner, weaken security, or replace the SID of a used SMB server.
	Force bool
	// Restoring says that the file comes from a backup. Its pool settings then confirm no reduced redundancy.
	Restoring bool
	// KeepGoing makes all possible changes, although others are invalid or fail.
	KeepGoing bool
	// KeyDir is the directory for the client files of new client keys. Without it, they are Manual changes.
	KeyDir string
	// Planned, unless it is nil, is called with all changes before the first is made.
	Planned func([]Change)
	// Progress, unless it is nil, is called after each attempted change.
	Progress func(Change)
	// Warn, unless it is nil, learns of problems that do not fail a change.
	Warn func(string)
}

// Apply creates and updates the items of a file. It first validates all changes. If one is invalid, it
// fails with [ashlar.Invalid] and changes nothing. If changes only lack [Options.Force], the kind is
// [ashlar.Conflict]. Apply also returns the changes with an error.
// You can repeat an Apply that was interrupted.
func Apply(ctx context.Context, c *client.Client, f *File, o Options) ([]Change, error) {
	changes, err := plan(ctx, c, f, o, false)
	if err != nil {
		return nil, err
	}
	if failed := failures(changes); failed != "" && (o.DryRun || !o.KeepGoing) {
		refused := refusal{ashlar.Conflict, "cannot apply the configuration, so nothing was changed:" + failed}
		if slices.ContainsFunc(changes, func(c Change) bool { return c.Error != "" && !c.unconfirmed }) {
			refused.kind = ashlar.Invalid
		}
		return changes, refused
	}
	if o.DryRun {
		return changes, nil
	}
	if o.Planned != nil {
		o.Planned(changes)
	}
	defer awaitGateways(ctx, c, changes, o.Warn)
	for i := range changes {
		change := &changes[i]
		if !change.Applicable() {
			continue
		}
		err := change.apply(ctx)
		if change.Applied = err == nil; err != nil {
			change.Error = errorText(err)
		}
		if o.Progress != nil {
			o.Progress(*change)
		}
		if err != nil && (!o.KeepGoing || ctx.Err() != nil) {
			// The cause is not wrapped: its kind could suggest that nothing has changed.
			return changes, fmt.Errorf("cannot %s %s: %s; remove the cause, and apply the file again", change.Action, change.Item(), change.Error)
		}
	}
	if failed := failures(changes); failed != "" {
		return changes, errors.New("the configuration was applied, except for these items:" + failed)
	}
	return changes, nil
}

// failures returns a line for each change that has an error.
func failures(changes []Change) string {
	var b strings.Builder
	for _, c := range ForcedFirst(changes) {
		if c.Error != "" {
			fmt.Fprintf(&b, "\n  %s: %s", c.Item(), c.Error)
		}
	}
	return b.String()
}

// awaitGateways waits until no gateway serves the previous exports or targets.
func awaitGateways(ctx context.Context, c *client.Client, changes []Change, warn func(string)) {
	var done []*kindInfo
	for _, change := range changes {
		if k := change.kind; change.Applied && k.await != nil && !slices.Contains(done, k) {
			done = append(done, k)
			if err := k.await(ctx, c.Admin()); err != nil && warn != nil {
				warn(errorText(err))
			}
		}
	}
}

// invalidError returns a complete message of the kind [ashlar.Invalid].
func invalidError(message string) error { return refusal{ashlar.Invalid, message} }

// refusal is a complete message of some kind.
type refusal struct {
	kind    ashlar.Kind
	message string
}

func (e refusal) Error() string { return e.message }
func (e refusal) Unwrap() error { return e.kind }
