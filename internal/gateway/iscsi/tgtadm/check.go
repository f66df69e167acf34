package tgtadm

import (
	"fmt"
	"strings"
)

// rule is what an operation in a mode allows besides -L -m -o -C and -d.
type rule struct {
	allowed string // short options; "*" is any
	// need lists what is wanted, in the order in which it is asked for.
	need []need
}

// need is a condition and what is said when it does not hold.
type need struct {
	ok   func(*request) bool
	text string
}

func given1(shorts string) func(*request) bool {
	return func(r *request) bool {
		for _, s := range []byte(shorts) {
			if r.has(s) {
				return true
			}
		}
		return false
	}
}

func both(a, b byte) func(*request) bool {
	return func(r *request) bool { return r.has(a) && r.has(b) }
}

var (
	needTID       = need{func(r *request) bool { return r.tid >= 0 }, "'tid' option is necessary"}
	needTargetTID = need{func(r *request) bool { return r.tid != 0 }, "'tid' cannot be 0"}
	needUnitTID   = need{func(r *request) bool { return r.tid != 0 }, "'tid' must not be 0"}
	needLUN       = need{func(r *request) bool { return r.lun >= 0 }, "'lun' option is necessary"}
	needName      = need{given1("T"), "creating new target requires a name, use --targetname"}
	needUpdate    = need{both('n', 'v'), "update operation requires 'name' and 'value' options"}
	needWhom      = need{given1("IQBH"), "bind operation requires initiator-address, initiator-nameor bus"} // as tgt says it
	needAccount   = need{both('u', 'p'), "'user' and 'password' options are required"}
	needUser      = need{given1("u"), "'user' option is necessary"}
	needPortal    = need{func(r *request) bool { return strings.HasPrefix(r.text['P'], "portal=") }, "you must specify --param portal=<portal>"}
)

// rules by mode and operation.
var rules = map[string]map[string]rule{
	"target": {
		"new":    {"tT", []need{needTID, needTargetTID, needName}},
		"delete": {"tF", []need{needTID, needTargetTID}},
		"show":   {"t", nil},
		"stat":   {"t", []need{needTID, needTargetTID}},
		"bind":   {"tIQBH", []need{needTID, needTargetTID, needWhom}},
		"unbind": {"tIQBH", []need{needTID, needTargetTID, needWhom}},
		"update": {"tnv", []need{needTID, needTargetTID, needUpdate}},
	},
	"logicalunit": {
		"new":    {"tlbESfyY", []need{needTID, needUnitTID, needLUN}},
		"delete": {"tl", []need{needTID, needUnitTID, needLUN}},
		"stat":   {"tl", []need{needTID, needUnitTID, needLUN}},
		"update": {"tlPfy", []need{needTID, needUnitTID, needLUN}},
	},
	"account": {
		"new":    {"up", []need{needAccount}},
		"delete": {"u", []need{needUser}},
		"show":   {"", nil},
		"bind":   {"tuO", []need{needUser}},
		"unbind": {"tuO", []need{needUser}},
	},
	"portal": {
		"new":    {"P", []need{needPortal}},
		"delete": {"P", []need{needPortal}},
		"show":   {"", nil},
	},
	"session": {"*": {"*", nil}},
	"connection": {
		"show":   {"t", nil},
		"delete": {"tsc", nil},
		"stat":   {"tsc", nil},
	},
	"system": {
		"show":   {"", nil},
		"update": {"nv", []need{needUpdate}},
		"stat":   {"", nil},
		"delete": {"", nil},
	},
	"lld": {"start": {"", nil}, "stop": {"", nil}, "show": {"", nil}},
}

// check refuses a request that its mode does not allow.
func (r *request) check() error {
	if r.op == "" {
		return usage{text: "specify the operation type", code: einval}
	}
	if r.mode == "" {
		return usage{text: "specify the mode", code: einval}
	}
	rl, ok := rules[r.mode][r.op]
	if any, all := rules[r.mode]["*"]; all {
		rl, ok = any, true
	}
	if !ok {
		return usage{text: fmt.Sprintf("operation %s not supported in %s mode", r.op, r.mode), code: einval}
	}
	// A number that is missing is asked for before anything else.
	for _, n := range rl.need {
		if (n.text == needTID.text || n.text == needTargetTID.text || n.text == needUnitTID.text) && !n.ok(r) {
			return usage{text: n.text, code: einval}
		}
	}
	for _, g := range r.given {
		if !strings.ContainsRune("LmoCd", rune(g.short)) && rl.allowed != "*" && strings.IndexByte(rl.allowed, g.short) < 0 {
			return usage{text: fmt.Sprintf("%s mode: option '-%c' is not allowed/supported", r.mode, g.short), code: einval}
		}
	}
	for _, n := range rl.need {
		if !n.ok(r) {
			return usage{text: n.text, code: einval}
		}
	}
	return nil
}
