package alert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// The configuration records that administrators write.
const (
	configPrefix   = "alert/"
	settingsName   = "alert/settings"
	receiverPrefix = "alert/receiver/"
	silencePrefix  = "alert/silence/"
)

const (
	// ReceiversMax is how many receivers there may be.
	ReceiversMax = 16
	// spanMax is the longest of any time that is set.
	spanMax Seconds = 366 * 24 * 3600
)

// Seconds is a duration as configuration records store it.
type Seconds int64

// Duration returns s as package time has it.
func (s Seconds) Duration() time.Duration { return time.Duration(s) * time.Second }

func seconds(d time.Duration) Seconds { return Seconds(d / time.Second) }

// Settings say when messages are sent.
type Settings struct {
	// Name is what messages call the cluster; "": the beginning of its UUID.
	Name string `json:"name"`
	// After is how long a critical problem lasts before it is told, and how long any is gone before it is over.
	After           Seconds `json:"after_seconds"`
	WarnAfter       Seconds `json:"warn_after_seconds"`
	LeaderlessAfter Seconds `json:"leaderless_after_seconds"`
	Repeat          Seconds `json:"repeat_seconds"` // 0: never
	// Flapping is after how many changes in an hour only their sum is told; 0: never.
	Flapping int `json:"flapping"`
}

// Defaults are the settings of a new cluster.
var Defaults = Settings{After: 30, WarnAfter: 300, LeaderlessAfter: 60, Repeat: 24 * 3600, Flapping: 5}

// lookEvery is how often the cluster is looked at.
func (s *Settings) lookEvery() time.Duration {
	return min(max(s.After.Duration()/6, 250*time.Millisecond), 5*time.Second)
}

func (s *Settings) check() error {
	switch {
	case len(s.Name) > 64 || ashlar.Printable(s.Name) != s.Name:
		return errors.New("the cluster name must be one line of at most 64 bytes")
	case min(s.After, s.WarnAfter, s.LeaderlessAfter) < 1 || s.Repeat < 0 || max(s.After, s.WarnAfter, s.LeaderlessAfter, s.Repeat) > spanMax:
		return errors.New("each alert delay and the repeat interval must be between one second and one year")
	case s.Flapping != 0 && (s.Flapping < 3 || s.Flapping > 20):
		return errors.New("the flapping threshold must be 3 to 20 changes, or 0 to turn flapping detection off")
	}
	return nil
}

// All is the silence of everything.
const All = "all"

// Silence keeps something from being told for a time.
type Silence struct {
	ID   uint64  `json:"-"`    // the version of its record
	What string  `json:"what"` // a kind of problem, a node, or All
	For  Seconds `json:"seconds"`
}

// Config is all that administrators have said.
type Config struct {
	Settings  Settings
	Receivers []Receiver
	Silences  []Silence // also those that have run out

	docs []ashlar.Document
}

// ReadConfig asks the masters for it.
func ReadConfig(ctx context.Context, from ashlar.DocumentReader) (*Config, error) {
	docs, _, err := from.Documents(ctx, configPrefix)
	if err != nil {
		return nil, err
	}
	return configOf(docs), nil
}

// configOf decodes as many records as it can, because one corrupt record must not stop all alerts. A corrupt receiver
// is listed by its name, and fails.
func configOf(docs []ashlar.Document) *Config {
	c := &Config{Settings: Defaults, docs: docs}
	for _, d := range docs {
		if name, ok := strings.CutPrefix(d.Name, receiverPrefix); ok {
			var r Receiver
			if json.Unmarshal(d.Value, &r) != nil {
				r = Receiver{}
			}
			if r.ID, r.Name = d.Version, name; r.Bundle {
				r.Authorities = string(joinPieces(bundlePrefix+name+"/", docs))
			}
			c.Receivers = append(c.Receivers, r)
		} else if s := (Silence{ID: d.Version}); strings.HasPrefix(d.Name, silencePrefix) && json.Unmarshal(d.Value, &s) == nil {
			c.Silences = append(c.Silences, s)
		} else if s := Defaults; d.Name == settingsName && json.Unmarshal(d.Value, &s) == nil && s.check() == nil {
			c.Settings = s
		}
	}
	return c
}

// Receiver finds one by name, or fails with ashlar.NotExist.
func (c *Config) Receiver(name string) (*Receiver, error) {
	i := slices.IndexFunc(c.Receivers, func(r Receiver) bool { return r.Name == name })
	if i < 0 {
		return nil, ashlar.E("receiver", ashlar.NotExist, name, nil)
	}
	return &c.Receivers[i], nil
}

func (c *Config) has(receiver uint64) bool {
	return slices.ContainsFunc(c.Receivers, func(r Receiver) bool { return r.ID == receiver })
}

// Writer changes configuration records. A client.Client is one.
type Writer interface {
	PutDocuments(ctx context.Context, docs ...ashlar.Document) error
}

// Store reads and changes configuration records.
type Store interface {
	ashlar.DocumentReader
	Writer
}

func versionOf(docs []ashlar.Document, name string) uint64 {
	if i := slices.IndexFunc(docs, func(d ashlar.Document) bool { return d.Name == name }); i >= 0 {
		return docs[i].Version
	}
	return 0
}

// put writes a record, or deletes it if v is nil, unless the record has changed since c was read.
func (c *Config) put(ctx context.Context, w Writer, name string, v any) error {
	d := ashlar.Document{Name: name, Version: versionOf(c.docs, name)}
	if v != nil {
		d.Value = encode(v)
	}
	return w.PutDocuments(ctx, d)
}

// encode is for this package's types, which JSON can always hold.
func encode(v any) []byte {
	b, _ := json.Marshal(v)
	return b
}

// Add stores a new receiver, with its credentials encrypted under the cluster's secret.
func (c *Config) Add(ctx context.Context, s Store, secret []byte, r *Receiver, cred Credentials) error {
	if _, err := c.Receiver(r.Name); err != nil {
		return c.Put(ctx, s, secret, r, cred)
	}
	if err := c.LoadBundles(ctx, s); err != nil {
		return err
	}
	old, _ := c.Receiver(r.Name)
	if oldCred, err := old.Unseal(secret); err == nil && oldCred == cred && r.Prepare(secret, cred) == nil {
		if r.ID, r.Bundle, r.Encrypted = old.ID, old.Bundle, old.Encrypted; reflect.DeepEqual(r, old) { // nothing would change
			return nil
		}
	}
	return ashlar.E("receiver", ashlar.Exist, r.Name, nil)
}

// Put is like Add, but replaces a receiver that has the same name.
func (c *Config) Put(ctx context.Context, s Store, secret []byte, r *Receiver, cred Credentials) error {
	if err := r.Prepare(secret, cred); err != nil {
		return ashlar.E("receiver", ashlar.Invalid, "", err)
	}
	if _, err := c.Receiver(r.Name); err != nil && len(c.Receivers) >= ReceiversMax {
		return ashlar.E("receiver", ashlar.TooBig, r.Name, fmt.Errorf("the cluster already has the maximum of %d alert receivers; remove one first", ReceiversMax))
	}
	return c.putReceiver(ctx, s, r.Name, r)
}

// Remove forgets a receiver, and so what waits for it.
func (c *Config) Remove(ctx context.Context, s Store, name string) error {
	if _, err := c.Receiver(name); err != nil {
		return err
	}
	return c.putReceiver(ctx, s, name, nil)
}

// Set stores settings.
func (c *Config) Set(ctx context.Context, w Writer, s Settings) error {
	if err := s.check(); err != nil {
		return ashlar.E("alerts", ashlar.Invalid, "", err)
	}
	return c.put(ctx, w, settingsName, s)
}

// Silence begins a silence, anew if there is one.
func (c *Config) Silence(ctx context.Context, w Writer, s Silence) error {
	if s.For < 1 || s.For > spanMax {
		return ashlar.E("silence", ashlar.Invalid, s.What, errors.New("a silence must last between one second and one year"))
	}
	return c.put(ctx, w, silencePrefix+s.What, s)
}

// Unsilence ends a silence.
func (c *Config) Unsilence(ctx context.Context, w Writer, what string) error {
	if versionOf(c.docs, silencePrefix+what) == 0 {
		return ashlar.E("silence", ashlar.NotExist, what, nil)
	}
	return c.put(ctx, w, silencePrefix+what, nil)
}
