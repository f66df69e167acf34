package postform

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// policy is the document that restricts the fields of a signed form.
type policy struct {
	expiration  time.Time
	conditions  []condition
	least, most int64 // the size of the file
}

type condition struct {
	operator string // "eq" or "starts-with"
	field    string // "$" and the name
	value    string
}

func invalid(format string, args ...any) error {
	return s3err.InvalidPolicyDocument.New("Invalid Policy: "+format, args...)
}

func denied(format string, args ...any) error {
	return s3err.AccessDenied.New("Invalid according to Policy: "+format, args...)
}

var errJSON = invalid("Invalid JSON.")

// Check fails unless the policy of the form allows all its fields, and limits the size of File.
// A form without a policy passes. The caller verifies the signature, which requires a policy.
func (f *Form) Check(bucket string, now time.Time) error {
	text, ok := f.Fields["policy"]
	if !ok {
		return nil
	}
	p := policy{most: f.file.most}
	if err := p.parse(text); err != nil {
		return err
	}
	if !now.Before(p.expiration) {
		return denied("Policy expired.")
	}
	fields := maps.Clone(f.Fields)
	fields["bucket"] = bucket
	covered := map[string]bool{"policy": true, "x-amz-signature": true, "signature": true, "awsaccesskeyid": true}
	for _, c := range p.conditions {
		name, ok := strings.CutPrefix(strings.ToLower(c.field), "$")
		if !ok || !c.allows(name, fields[name]) {
			return denied("Policy Condition failed: [%q, %q, %q]", c.operator, c.field, c.value)
		}
		covered[name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !covered[name] && !strings.HasPrefix(name, "x-ignore-") {
			return denied("Extra input fields: %s", name)
		}
	}
	f.file.least, f.file.most = p.least, p.most
	return nil
}

func (c condition) allows(name, value string) bool {
	switch {
	case c.operator == "eq":
		return value == c.value
	case name == "content-type": // a browser would use the last type of a list
		return !slices.ContainsFunc(strings.Split(value, ","), func(v string) bool { return !strings.HasPrefix(strings.TrimSpace(v), c.value) })
	}
	return strings.HasPrefix(value, c.value)
}

// escapes translates the two escape sequences that a policy has in addition to those of JSON.
var escapes = strings.NewReplacer(`\\`, `\\`, `\$`, `$`, `\v`, `\u000b`)

func (p *policy) parse(encoded string) error {
	text, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return invalid("invalid Base64 encoding.")
	}
	var document map[string]any
	if json.Unmarshal([]byte(escapes.Replace(string(textenc.Decode(text)))), &document) != nil {
		return errJSON
	}
	for _, name := range slices.Sorted(maps.Keys(document)) {
		if name != "expiration" && name != "conditions" {
			return invalid("Unexpected: %q", name)
		}
	}
	expiration, ok := document["expiration"].(string)
	if !ok {
		return invalid("Policy missing expiration.")
	}
	if p.expiration, err = time.Parse(time.RFC3339, expiration); err != nil {
		return invalid("Invalid 'expiration' value: '%s'", expiration)
	}
	conditions, ok := document["conditions"].([]any)
	if !ok {
		return invalid("Policy missing conditions.")
	}
	for _, c := range conditions {
		switch c := c.(type) {
		case map[string]any:
			err = p.addObject(c)
		case []any:
			err = p.addList(c)
		default:
			err = invalid("Invalid condition test: must be a List or Object.")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addObject adds a condition of the form {"field": "value"}.
func (p *policy) addObject(c map[string]any) error {
	if len(c) != 1 {
		return invalid("Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.")
	}
	for name, v := range c {
		value, ok := v.(string)
		if !ok {
			return invalid("Invalid Simple-Condition: value must be a string.")
		}
		p.conditions = append(p.conditions, condition{"eq", "$" + name, value})
	}
	return nil
}

// addList adds a condition of the form ["operator", "$field", "value"].
func (p *policy) addList(c []any) error {
	if len(c) == 0 {
		return invalid("Invalid Condition: missing operation identifier.")
	}
	operator, _ := c[0].(string)
	switch operator = strings.ToLower(operator); {
	case operator != "eq" && operator != "starts-with" && operator != "content-length-range":
		return invalid("Invalid Condition: unknown operation '%s'.", operator)
	case len(c) != 3:
		return invalid("Invalid %s: wrong number of arguments.", operator)
	case operator == "content-length-range":
		least, most := parseSize(c[1]), parseSize(c[2])
		if least < 0 || most < 0 {
			return invalid("Invalid content-length-range: the limits must be non-negative integers.")
		}
		p.least, p.most = max(p.least, least), min(p.most, most)
		return nil
	}
	field, fieldOK := c[1].(string)
	value, valueOK := c[2].(string)
	if !fieldOK || !valueOK {
		return errJSON
	}
	p.conditions = append(p.conditions, condition{operator, field, value})
	return nil
}

// parseSize returns the integer in a JSON number or string, or -1.
func parseSize(v any) int64 {
	text, _ := v.(string)
	if number, ok := v.(float64); ok {
		text = strconv.FormatFloat(min(number, 1<<62), 'f', -1, 64)
	}
	size, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return -1
	}
	return size
}
