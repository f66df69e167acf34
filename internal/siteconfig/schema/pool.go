package schema

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Pool has the settings of a pool.
type Pool struct {
	Name            string        `json:"name"`
	Replicas        uint8         `json:"replicas"`
	WriteMin        uint8         `json:"write_min"`
	Domain          string        `json:"domain"`
	Labels          []string      `json:"labels"`
	RepairAfter     time.Duration `json:"repair_after"`
	RepairBandwidth uint64        `json:"repair_bandwidth"`
	// ImageTrash is nil if the pool has never had an image.
	ImageTrash *time.Duration `json:"image_trash"`
}

// Pools describes a pool.
var Pools = field.NewTable(func(p *Pool) field.Fields {
	return field.Fields{
		{Var: &p.Name, Is: field.Required, Check: validName, Help: "name of the pool"},
		{
			Var: &p.Replicas, Flag: "replicas", Is: field.Kept, Omitted: "3, or fewer until the pool has three failure domains",
			Check: between[uint8](0, ashlar.ReplicasMax, fmt.Sprint("must be 1 to ", ashlar.ReplicasMax)), Help: "number of replicas, 1 to 5",
		},
		{
			Var: &p.WriteMin, Flag: "write-min", Is: field.Kept, Omitted: "2 with three or more replicas, otherwise 1",
			Help: "minimum number of replicas that must store a write before it is acknowledged",
		},
		{
			Var: &p.Domain, Flag: "domain", Is: field.Kept, Default: "node", Choices: []string{"disk", "node", "rack"},
			Help: "failure domain: put each replica on a different disk, node or rack",
		},
		{Var: &p.Labels, Flag: "labels", Is: field.Clearable, Check: field.Valid(CheckLabels), Help: "use only disks that have these labels, separated by commas"},
		{
			Var: &p.RepairAfter, Flag: "repair-after", Is: field.Kept, Omitted: "pool.repair_after in ashlar.toml, normally 10m", Check: field.Valid(CheckInterval),
			Help: "how long a node or disk can be absent before its replicas are recreated elsewhere",
		},
		{
			Var: &p.RepairBandwidth, Flag: "repair-bandwidth", Type: field.Size, Is: field.Kept, Syntax: field.Custom(field.FormatSize, parseRepairBandwidth),
			Help: `bytes per second that each node may send for repair and rebalancing, such as 50MiB; "default" selects 200MiB`,
		},
		{Var: &p.ImageTrash, Is: field.Kept, Help: "how long the trash keeps a deleted image"},
	}
})

// PoolOf returns the settings in the status of a pool, which lacks ImageTrash.
func PoolOf(s *report.PoolStatus) Pool {
	return Pool{
		Name: s.Name, Replicas: uint8(s.Replicas), WriteMin: uint8(s.WriteMin), Domain: s.Domain, Labels: s.Labels,
		RepairAfter: FromSeconds(s.Repair.After), RepairBandwidth: s.Repair.Limit,
	}
}

func parseRepairBandwidth(text string) (uint64, error) {
	if text == "default" {
		return admin.DefaultRepairBandwidth, nil
	}
	n, err := config.ParseSize(text)
	if err != nil || n == 0 {
		return 0, errors.New("must be bytes per second, such as 50MiB, or default; to stop repair, use `ashlar repair pause`")
	}
	return n, nil
}

// Tier has the settings of a pool's cold tier.
type Tier struct {
	Pool     string        `json:"pool"`
	Code     string        `json:"code"`
	Labels   []string      `json:"labels"`
	After    time.Duration `json:"after"`
	Compress bool          `json:"compress"`
}

// Tiers describes a cold tier.
var Tiers = field.NewTable(func(t *Tier) field.Fields {
	return field.Fields{
		{Var: &t.Pool, Is: field.Required, Help: "pool whose idle data the tier stores"},
		{
			Var: &t.Code, Flag: "code", Is: field.Required | field.Open, Choices: admin.TierCodes(), Syntax: field.Custom(strings.Clone, parseTierCode),
			Help: "numbers of data and parity shards: " + strings.Join(admin.TierCodes(), ", "),
		},
		{
			Var: &t.Labels, Flag: "labels", Is: field.Clearable, Check: field.Valid(CheckLabels),
			Help: "put shards only on disks that have these labels, separated by commas (default for a new tier: the pool's disks)",
		},
		{
			Var: &t.After, Flag: "after", Is: field.Kept, Default: admin.DefaultTierAfter,
			Check: satisfies(isInterval, "must be between 1s and 1y; to encode the present data at once, run `ashlar tier flush`"),
			Help:  "how long a chunk must go without writes before it is encoded (default for a new tier: 1d)",
		},
		{Var: &t.Compress, Flag: "compress", Help: "compress data with zstd when it is encoded"},
	}
})

// TierOf returns the settings in the status of a tier. Code is empty if the tier has no settings.
func TierOf(s report.TierStatus) Tier {
	o := admin.TierOptionsOf(s)
	if o.Code == (admin.TierCode{}) {
		return Tier{Pool: s.Pool}
	}
	return Tier{s.Pool, o.Code.String(), o.Labels, o.After, o.Compress}
}

// Options returns the request that sets the tier. Its code is zero if t has no valid one.
func (t *Tier) Options(force bool) admin.TierOptions {
	code, _ := admin.ParseTierCode(t.Code)
	return admin.TierOptions{Code: code, Labels: t.Labels, After: t.After, Compress: t.Compress, Force: force}
}

func parseTierCode(text string) (string, error) {
	code, err := admin.ParseTierCode(text)
	return code.String(), err
}

// Scrub has the settings of the automatic scrub.
type Scrub struct {
	Every     time.Duration `json:"every"`
	Bandwidth uint64        `json:"bandwidth"`
}

// Scrubs describes the automatic scrub.
var Scrubs = field.NewTable(func(s *Scrub) field.Fields {
	return field.Fields{
		{
			Var: &s.Every, Flag: "every", Is: field.Kept | field.Open, Zero: "off", Choices: []string{"7d", "14d", "30d", "off"},
			Check: satisfies(isInterval, "must be a time from 1s to 365d, such as 30d, or off"),
			Help:  "time between two scrubs of the same data, or off (initially 30d)",
		},
		{
			Var: &s.Bandwidth, Flag: "bandwidth", Type: field.Size, Is: field.Kept,
			Check: satisfies(func(n uint64) bool { return n > 0 }, "must be bytes per second, such as 32MiB; to stop the scrub, use `ashlar scrub pause`"),
			Help:  "bytes per second that each disk may scrub (initially 16MiB)",
		},
	}
})

var validName = satisfies(config.ValidName, config.NameRule)

// CheckLabels validates the labels of a disk, a pool or a tier.
func CheckLabels(labels []string) error {
	if len(labels) > wire.LabelsMax {
		return fmt.Errorf("at most %d labels are allowed", wire.LabelsMax)
	}
	for _, label := range labels {
		if !config.ValidName(label) {
			return fmt.Errorf("invalid label %q: %s", label, config.NameRule)
		}
	}
	return nil
}

func isInterval(d time.Duration) bool {
	return wire.IntervalMin <= d && d <= wire.IntervalMax && d%time.Millisecond == 0
}

// CheckInterval validates the interval of some background work of the masters. It also accepts 0.
func CheckInterval(d time.Duration) error {
	if d != 0 && !isInterval(d) {
		return errors.New("must be at least 1s and at most 365d, in whole milliseconds")
	}
	return nil
}

// FromSeconds converts a duration of the status.
func FromSeconds(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond)
}
