package policy

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// condition is the test of one condition key with one operator.
type condition struct {
	values   lookup
	operands []operand // a value matches if any operand matches it
	negated  bool      // the operator holds for a value that does not match
	all      bool      // the operator must hold for all values of the key, not just for one
	ifAbsent bool      // the result for a request without the key
	// limitsCallers is set if the condition makes a statement non-public.
	limitsCallers bool
}

// operand compares a value of the request with one value of the policy.
type operand func(value string, r *Request) bool

func (c *condition) holds(r *Request) bool {
	values := c.values(r)
	if len(values) == 0 {
		return c.ifAbsent
	}
	for _, value := range values {
		matches := slices.ContainsFunc(c.operands, func(o operand) bool { return o(value, r) })
		if holds := matches != c.negated; holds != c.all {
			return holds
		}
	}
	return c.all
}

// operator is a condition operator without its prefix and the suffix IfExists.
type operator struct {
	parse   func(p *parser, text string) (operand, error)
	negated bool
}

var operators = map[string]operator{
	"StringEquals":              {textOperand(false, func(a, b string) bool { return a == b }), false},
	"StringNotEquals":           {textOperand(false, func(a, b string) bool { return a == b }), true},
	"StringEqualsIgnoreCase":    {textOperand(false, strings.EqualFold), false},
	"StringNotEqualsIgnoreCase": {textOperand(false, strings.EqualFold), true},
	"StringLike":                {textOperand(true, glob), false},
	"StringNotLike":             {textOperand(true, glob), true},

	"NumericEquals":            {orderedOperand(parseNumber, 0), false},
	"NumericNotEquals":         {orderedOperand(parseNumber, 0), true},
	"NumericLessThan":          {orderedOperand(parseNumber, -1), false},
	"NumericLessThanEquals":    {orderedOperand(parseNumber, -1, 0), false},
	"NumericGreaterThan":       {orderedOperand(parseNumber, 1), false},
	"NumericGreaterThanEquals": {orderedOperand(parseNumber, 0, 1), false},

	"DateEquals":            {orderedOperand(parseDate, 0), false},
	"DateNotEquals":         {orderedOperand(parseDate, 0), true},
	"DateLessThan":          {orderedOperand(parseDate, -1), false},
	"DateLessThanEquals":    {orderedOperand(parseDate, -1, 0), false},
	"DateGreaterThan":       {orderedOperand(parseDate, 1), false},
	"DateGreaterThanEquals": {orderedOperand(parseDate, 0, 1), false},

	"Bool":         {boolOperand, false},
	"Null":         {boolOperand, false},
	"IpAddress":    {networkOperand, false},
	"NotIpAddress": {networkOperand, true},
}

func textOperand(wild bool, match func(pattern, value string) bool) func(*parser, string) (operand, error) {
	return func(p *parser, text string) (operand, error) {
		pattern, err := p.parsePattern(text, wild)
		return func(value string, r *Request) bool {
			expanded, ok := pattern.expand(r)
			return ok && match(expanded, value)
		}, err
	}
}

// orderedOperand matches the values whose comparison with the operand has one of the results.
func orderedOperand(parse func(string) (float64, bool), results ...int) func(*parser, string) (operand, error) {
	return func(_ *parser, text string) (operand, error) {
		limit, ok := parse(text)
		if !ok {
			return nil, malformed("Invalid number or date in Conditions: %q", text)
		}
		return func(value string, _ *Request) bool {
			n, ok := parse(value)
			return ok && slices.Contains(results, cmp.Compare(n, limit))
		}, nil
	}
}

func parseNumber(text string) (float64, bool) {
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil && !math.IsNaN(n) && !math.IsInf(n, 0)
}

// parseDate returns the seconds since 1970 of a time in ISO 8601 format or in seconds.
func parseDate(text string) (float64, bool) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return float64(t.UnixMilli()) / 1000, true
		}
	}
	return parseNumber(text)
}

func boolOperand(_ *parser, text string) (operand, error) {
	if !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
		return nil, malformed("Invalid Boolean in Conditions: %q", text)
	}
	return func(value string, _ *Request) bool { return strings.EqualFold(value, text) }, nil
}

// parseNetwork parses a network or a single address. The result is invalid for any other text.
func parseNetwork(text string) netip.Prefix {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
	}
	network, _ := netip.ParsePrefix(text)
	return network
}

var errAddress = malformed("Invalid IP address in Conditions")

func networkOperand(_ *parser, text string) (operand, error) {
	network := parseNetwork(text)
	if !network.IsValid() {
		return nil, errAddress
	}
	return func(value string, _ *Request) bool {
		addr, err := netip.ParseAddr(value)
		return err == nil && network.Contains(addr)
	}, nil
}

func (p *parser) parseConditions(s *statement, object map[string]any) error {
	value, present := object["Condition"]
	blocks, ok := value.(map[string]any)
	if present && !ok {
		return malformed("Condition must be a JSON object")
	}
	for _, name := range slices.Sorted(maps.Keys(blocks)) {
		block, _ := blocks[name].(map[string]any)
		if len(block) == 0 {
			return malformed("The condition %s must be a JSON object with a condition key", name)
		}
		for _, keyName := range slices.Sorted(maps.Keys(block)) {
			c, err := p.parseCondition(s, name, keyName, stringList(block[keyName]))
			if err != nil {
				return err
			}
			s.conditions = append(s.conditions, c)
		}
	}
	return nil
}

func (p *parser) parseCondition(s *statement, operatorName, keyName string, texts []string) (c condition, err error) {
	name, forAll := strings.CutPrefix(operatorName, "ForAllValues:")
	name, forAny := strings.CutPrefix(name, "ForAnyValue:")
	name, ifExists := strings.CutSuffix(name, "IfExists")
	op, ok := operators[name]
	if !ok || forAll && forAny || name == "Null" && ifExists {
		return c, malformed("Invalid Condition type : %s", operatorName)
	}
	k, ok := p.findKey(keyName)
	switch {
	case !ok:
		return c, malformed("Policy has an invalid condition key: %s", keyName)
	case len(texts) == 0:
		return c, malformed("The condition key %s needs a value or a list of values", keyName)
	case !s.hasKey(k):
		return c, malformed("Conditions do not apply to combination of actions and resources in statement")
	}
	c = condition{values: k.values, negated: op.negated, all: forAll || op.negated && !forAny}
	c.ifAbsent = c.all || ifExists
	if name == "Null" {
		c.values = func(r *Request) []string { return []string{strconv.FormatBool(len(k.values(r)) == 0)} }
	}
	for _, text := range texts {
		o, err := op.parse(p, text)
		if err != nil {
			return c, err
		}
		c.operands = append(c.operands, o)
	}
	switch {
	case c.ifAbsent || c.negated:
	case name == "IpAddress" && strings.EqualFold(keyName, sourceIP):
		c.limitsCallers = !slices.ContainsFunc(texts, isLargeNetwork)
	case strings.HasPrefix(name, "String") && k.identity:
		c.limitsCallers = !strings.ContainsAny(strings.Join(texts, ""), "*?$")
	}
	return c, nil
}

// hasKey reports whether every action of the statement can have a condition key.
func (s *statement) hasKey(k key) bool {
	return k.actions == nil || s.notAction || !slices.ContainsFunc(s.actions, func(action pattern) bool {
		return !slices.ContainsFunc(k.actions, func(name string) bool { return action.match(name, nil) })
	})
}

// isLargeNetwork reports whether AWS considers access from a network public.
func isLargeNetwork(text string) bool {
	network := parseNetwork(text)
	return network.Bits() < network.Addr().BitLen()/4
}
