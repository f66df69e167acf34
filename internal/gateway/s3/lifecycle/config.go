// Package lifecycle implements the lifecycle rules of buckets, which delete objects, old versions and
// unfinished uploads after a time. Parse validates the rules, and Run carries them out.
package lifecycle

import (
	"cmp"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of a configuration.
const (
	SizeMax  = 256 << 10 // bytes of XML
	RulesMax = 1000
	IDMax    = 255 // characters
	KeptMax  = 100 // NewerNoncurrentVersions
)

// Config is a valid lifecycle configuration. A nil Config has no rules.
type Config struct {
	text  []byte
	rules []rule // the enabled rules
}

// The XML elements have a slice for each child element, so that a repeated element is noticed.
// With a single field, encoding/xml would silently keep the last one.

type configXML struct {
	XMLName xml.Name
	Rules   []ruleXML     `xml:"Rule"`
	Unknown s3xml.Unknown `xml:",any"`
}

type ruleXML struct {
	ID                          []string
	Prefix                      []prefixXML
	Filter                      []filterXML
	Status                      []string
	Expiration                  []expirationXML
	Noncurrent                  []noncurrentXML `xml:"NoncurrentVersionExpiration"`
	Abort                       []abortXML      `xml:"AbortIncompleteMultipartUpload"`
	Transition                  []struct{}
	NoncurrentVersionTransition []struct{}
	Unknown                     s3xml.Unknown `xml:",any"`
}

type filterXML struct {
	Prefix  []prefixXML
	Tags    []tagXML `xml:"Tag"`
	Above   []int64  `xml:"ObjectSizeGreaterThan"`
	Below   []int64  `xml:"ObjectSizeLessThan"`
	And     []filterXML
	Text    string        `xml:",chardata"`
	Unknown s3xml.Unknown `xml:",any"`
}

// prefixXML notices child elements, which would otherwise leave a prefix that selects every object.
type prefixXML struct {
	Text    string        `xml:",chardata"`
	Unknown s3xml.Unknown `xml:",any"`
}

type tagXML struct {
	Key, Value []string
	Unknown    s3xml.Unknown `xml:",any"`
}

type expirationXML struct {
	Date    []string
	Days    []int32
	Markers []bool        `xml:"ExpiredObjectDeleteMarker"`
	Unknown s3xml.Unknown `xml:",any"`
}

type noncurrentXML struct {
	Days    []int32       `xml:"NoncurrentDays"`
	Kept    []int32       `xml:"NewerNoncurrentVersions"`
	Unknown s3xml.Unknown `xml:",any"`
}

type abortXML struct {
	Days    []int32       `xml:"DaysAfterInitiation"`
	Unknown s3xml.Unknown `xml:",any"`
}

// only returns the first item, or the zero value.
func only[T any](items []T) (item T) {
	if len(items) > 0 {
		return items[0]
	}
	return item
}

// Parse parses and validates a LifecycleConfiguration document. It gives an ID to each rule without one.
func Parse(text []byte) (*Config, error) {
	tooLarge := s3err.MaxMessageLengthExceeded.New("The lifecycle configuration is larger than %d bytes.", SizeMax)
	if len(text) > SizeMax {
		return nil, tooLarge
	}
	var d configXML
	if err := s3xml.Decode(text, "LifecycleConfiguration", &d); err != nil {
		return nil, err
	}
	if err := d.Unknown.Check(); err != nil {
		return nil, err
	}
	if len(d.Rules) == 0 || len(d.Rules) > RulesMax {
		return nil, s3xml.Malformed("a lifecycle configuration needs 1 to %d rules", RulesMax)
	}
	c, ids, sum := new(Config), map[string]bool{}, sha256.Sum256(text)
	for i := range d.Rules {
		x := &d.Rules[i]
		if len(x.ID) <= 1 && only(x.ID) == "" {
			x.ID = []string{fmt.Sprintf("%x-%d", sum[:8], i+1)}
		}
		r, err := x.parse()
		if err != nil {
			return nil, err
		}
		dropSpace(x.Filter)
		if ids[r.id] {
			return nil, s3err.InvalidArgument.New("Rule ID must be unique. Found same ID for more than one rule").With("ArgumentName", "ID").With("ArgumentValue", r.id)
		}
		if ids[r.id] = true; only(x.Status) == "Enabled" {
			c.rules = append(c.rules, r)
		}
	}
	d.XMLName.Space = s3xml.Namespace
	var err error
	if c.text, err = xml.Marshal(d); err != nil {
		return nil, err
	}
	if len(c.text) > SizeMax {
		return nil, tooLarge
	}
	return c, nil
}

// dropSpace removes the white space between the elements of filters.
func dropSpace(filters []filterXML) {
	for i := range filters {
		filters[i].Text = ""
		dropSpace(filters[i].And)
	}
}

// XML returns the configuration as a document without an XML declaration.
func (c *Config) XML() []byte { return c.text }

func (x *ruleXML) parse() (rule, error) {
	r := rule{id: only(x.ID), above: -1, below: math.MaxInt64}
	switch status := only(x.Status); {
	case x.Unknown != nil:
		return r, x.Unknown.Check()
	case max(len(x.ID), len(x.Status), len(x.Expiration), len(x.Noncurrent), len(x.Abort)) > 1:
		return r, s3xml.Malformed("a rule repeats an element")
	case len(x.Prefix)+len(x.Filter) != 1:
		return r, s3xml.Malformed("a rule needs one Filter or one Prefix; an empty Filter selects all objects")
	case status != "Enabled" && status != "Disabled":
		return r, s3xml.Malformed("the Status of a rule must be Enabled or Disabled")
	case utf8.RuneCountInString(r.id) > IDMax:
		return r, s3err.InvalidArgument.New("ID length should not exceed allowed limit of %d", IDMax)
	case len(x.Transition)+len(x.NoncurrentVersionTransition) > 0:
		return r, s3err.NotImplemented.New("Lifecycle transitions are not supported, because there is only one storage class. Remove them from the rule %q.", r.id)
	case len(x.Expiration)+len(x.Noncurrent)+len(x.Abort) == 0:
		return r, s3err.InvalidRequest.New("At least one action needs to be specified in a rule")
	}
	for _, parse := range []func(*ruleXML) error{r.parseFilter, r.parseExpiration, r.parseNoncurrent, r.parseAbort} {
		if err := parse(x); err != nil {
			return r, err
		}
	}
	return r, nil
}

func (f *filterXML) check() error {
	if strings.TrimSpace(f.Text) != "" {
		return s3xml.Malformed("a Filter cannot contain text; put a prefix in the element Prefix")
	}
	return f.Unknown.Check()
}

func (r *rule) parseFilter(x *ruleXML) error {
	f := only(x.Filter)
	if len(f.Prefix)+len(f.Tags)+len(f.Above)+len(f.Below)+len(f.And) > 1 {
		return s3xml.Malformed("a Filter with more than one condition needs And")
	}
	if err := f.check(); err != nil {
		return err
	}
	if f.And != nil {
		f = f.And[0]
	}
	prefix := only(slices.Concat(x.Prefix, f.Prefix))
	if err := cmp.Or(f.check(), prefix.Unknown.Check()); err != nil {
		return err
	}
	if f.And != nil || max(len(f.Prefix), len(f.Above), len(f.Below)) > 1 {
		return s3xml.Malformed("And can repeat only the element Tag")
	}
	r.prefix = prefix.Text
	if f.Above != nil {
		r.above = f.Above[0]
	}
	if f.Below != nil {
		r.below = f.Below[0]
	}
	switch {
	case len(r.prefix) > wire.KeyMax:
		return s3err.InvalidRequest.New("The maximum size of a prefix is %d", wire.KeyMax)
	case only(f.Above) < 0 || r.below <= max(r.above, 0):
		return s3err.InvalidArgument.New("'ObjectSizeLessThan' must be positive and greater than 'ObjectSizeGreaterThan', which must not be negative")
	}
	for _, t := range f.Tags {
		if len(t.Key) != 1 || len(t.Value) != 1 || t.Key[0] == "" || t.Unknown != nil {
			return s3xml.Malformed("a Tag needs one Key and one Value")
		}
		if slices.ContainsFunc(r.tags, func(p wire.Pair) bool { return p.Name == t.Key[0] }) {
			return s3err.InvalidRequest.New("Duplicate Tag Keys are not allowed.")
		}
		r.tags = append(r.tags, wire.Pair{Name: t.Key[0], Value: t.Value[0]})
	}
	return nil
}

func notPositive(element, action string) error {
	return s3err.InvalidArgument.New("'%s' for %s action must be a positive integer", element, action).With("ArgumentName", element)
}

func (r *rule) parseExpiration(x *ruleXML) error {
	e := only(x.Expiration)
	r.days, r.markers = only(e.Days), only(e.Markers)
	switch {
	case x.Expiration == nil || e.Unknown != nil:
		return e.Unknown.Check()
	case len(e.Date)+len(e.Days)+len(e.Markers) != 1:
		return s3xml.Malformed("an Expiration needs exactly one of Date, Days and ExpiredObjectDeleteMarker")
	case e.Days != nil && r.days <= 0:
		return notPositive("Days", "Expiration")
	case e.Markers != nil && !r.onlyPrefix():
		return s3err.InvalidRequest.New("ExpiredObjectDeleteMarker cannot be specified with Tags or Object Size.")
	case e.Date == nil:
		return nil
	}
	date, err := time.Parse(time.RFC3339, e.Date[0])
	if err != nil {
		return s3xml.Malformed("a Date must be in ISO 8601 format")
	}
	if r.date = date.UTC(); !date.Equal(date.Truncate(Day)) || date.Unix() < 0 {
		return s3err.InvalidArgument.New("'Date' must be at midnight GMT").With("ArgumentName", "Date").With("ArgumentValue", e.Date[0])
	}
	return nil
}

func (r *rule) parseNoncurrent(x *ruleXML) error {
	n := only(x.Noncurrent)
	r.noncurrentDays, r.kept = only(n.Days), int(only(n.Kept))
	switch {
	case x.Noncurrent == nil || n.Unknown != nil:
		return n.Unknown.Check()
	case len(n.Days) != 1 || len(n.Kept) > 1:
		return s3xml.Malformed("a NoncurrentVersionExpiration needs one NoncurrentDays")
	case r.noncurrentDays <= 0:
		return notPositive("NoncurrentDays", "NoncurrentVersionExpiration")
	case n.Kept != nil && (r.kept < 1 || r.kept > KeptMax):
		return s3err.InvalidArgument.New("'NewerNoncurrentVersions' must be between 1 and %d", KeptMax)
	case n.Kept != nil && x.Filter == nil:
		return s3err.InvalidRequest.New("NewerNoncurrentVersions can only be used in a rule with a Filter.")
	}
	return nil
}

func (r *rule) parseAbort(x *ruleXML) error {
	a := only(x.Abort)
	r.abortDays = only(a.Days)
	switch {
	case x.Abort == nil || a.Unknown != nil:
		return a.Unknown.Check()
	case len(a.Days) != 1:
		return s3xml.Malformed("an AbortIncompleteMultipartUpload needs one DaysAfterInitiation")
	case r.abortDays <= 0:
		return notPositive("DaysAfterInitiation", "AbortIncompleteMultipartUpload")
	case !r.onlyPrefix():
		return s3err.InvalidRequest.New("AbortIncompleteMultipartUpload cannot be specified with Tags or Object Size.")
	}
	return nil
}
