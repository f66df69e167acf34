package siterestore

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/siteconfig"
)

// serviceProgress keeps [siteRecord.Pending] and [siteRecord.Reached] up to date while the services are applied.
type serviceProgress struct {
	record *siteRecord
	// whole has the items before [siteconfig.File.Restrict], in the order of their application.
	whole      []siteconfig.Item
	restricted map[string]string // the settings after Restrict, by name
	position   map[string]int    // in whole, by name
	failed     map[string]siteconfig.Action
	reached    int // the number of items that earlier commands have handled
	handled    int // the number of items that this command has handled
}

func newServiceProgress(record *siteRecord, whole, restricted []siteconfig.Item) *serviceProgress {
	p := &serviceProgress{record: record, whole: whole, restricted: map[string]string{}, position: map[string]int{}, failed: map[string]siteconfig.Action{}}
	for i, item := range whole {
		p.position[item.Name] = i
	}
	for _, item := range restricted {
		p.restricted[item.Name] = item.Settings
	}
	p.reached = 1 + slices.IndexFunc(whole, func(item siteconfig.Item) bool { return item.Name == record.Reached })
	if record.Reached == "" && len(record.Pending) > 0 {
		p.reached = len(whole)
	}
	if record.Pending == nil {
		record.Pending = map[string]bool{}
	}
	return p
}

// remains reports whether the earlier commands have left an item to this one.
func (p *serviceProgress) remains(name string) (mayCreate, pending bool) {
	if p.position[name] >= p.reached {
		return true, true
	}
	mayCreate, pending = p.record.Pending[name]
	return mayCreate, pending
}

// skips reports whether an earlier command has already made a change.
func (p *serviceProgress) skips(c *siteconfig.Change) bool {
	mayCreate, pending := p.remains(c.Item())
	return !pending || c.Action == siteconfig.Create && !mayCreate
}

// noteFailures takes the changes that are invalid or have failed.
func (p *serviceProgress) noteFailures(changes []siteconfig.Change) {
	for _, c := range changes {
		if c.Error != "" {
			p.failed[c.Item()] = c.Action
		}
	}
}

// noteChange takes an attempted change. The items before it need no further change.
func (p *serviceProgress) noteChange(c siteconfig.Change) {
	p.noteFailures([]siteconfig.Change{c})
	p.advance(p.position[c.Item()] + 1)
}

// advance records the outcome of the first n items.
func (p *serviceProgress) advance(n int) {
	for ; p.handled < n; p.handled++ {
		item := p.whole[p.handled]
		mayCreate, pending := p.remains(item.Name)
		switch action, failed := p.failed[item.Name]; {
		case pending && failed:
			p.record.Pending[item.Name] = mayCreate && action != siteconfig.Update
		case pending && p.restricted[item.Name] != item.Settings:
			p.record.Pending[item.Name] = mayCreate && p.restricted[item.Name] == ""
		default:
			delete(p.record.Pending, item.Name)
		}
		p.record.Reached = p.whole[max(p.handled, p.reached-1)].Name
	}
}
