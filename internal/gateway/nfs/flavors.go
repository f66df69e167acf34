package nfs

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// How a client learns which flavor of security an export wants (RFC 8881, 2.6; RFC 2623).

// flavors are their names, by the service of RPCSEC_GSS.
var flavors = []string{0: admin.SecSys, oncrpc.Authentication: admin.SecKrb5, oncrpc.Integrity: admin.SecKrb5i, oncrpc.Privacy: admin.SecKrb5p}

// pseudoFlavors are what MOUNT calls them (RFC 2623, 4.2).
var pseudoFlavors = map[string]uint32{admin.SecSys: authSys, admin.SecKrb5: 390003, admin.SecKrb5i: 390004, admin.SecKrb5p: 390005}

// Welcomes implements oncrpc.Welcomer: something is exported to the client, and it has shown what is asked for that.
func (s *Server) Welcomes(call *oncrpc.Call) bool {
	c := request{s: s, call: call, exports: s.exports.Load()}
	return !c.keyRefused() && c.anyBelow(c.exports.top, func(r *admin.ExportRule) bool {
		return call.Flavor == oncrpc.AuthGSS || r.TakesSec(admin.SecSys)
	})
}

// anyBelow tells whether f holds for the rule of an export, at a place or below, that the client's connection is good for.
func (c *request) anyBelow(p *above, f func(*admin.ExportRule) bool) bool {
	if c.lets(p) && c.carries(p.export, c.rule(p.export)) && f(c.rule(p.export)) {
		return true
	}
	for _, next := range p.children {
		if c.anyBelow(next, f) {
			return true
		}
	}
	return false
}

// protection appends by whom and how a call is protected, which is nothing if it is not. An answer that was kept is
// for no call that differs in it.
func (c *request) protection(w *xdr.Writer) {
	if c.call.Conn.TLS || c.call.Flavor == oncrpc.AuthGSS {
		w.Text(c.transport())
		w.Text(c.call.Principal.Name)
		w.Uint32(uint32(c.call.Service))
	}
}

// sum tells a call in a slot from another. Users of Kerberos share a session, so theirs is one that they can not work out.
func (c *compound) sum(args []byte) uint32 {
	if c.call.Flavor != oncrpc.AuthGSS {
		return checksum.IEEE(args)
	}
	var w xdr.Writer
	c.protection(&w)
	w.Raw(args)
	hash := sha256.Sum256(w.Bytes())
	mac := c.s.signer.mac(hash[:])
	return binary.BigEndian.Uint32(mac[:])
}

// put is setCurrent for a file handle. That the flavor is wrong for it is left to the next operation if that may say
// so, or does not mind (2.6.3.1.1).
func (c *compound) put(n node, st status) status {
	if next := *c.r; st == errWrongSec {
		if op := next.Uint32(); c.left == 1 || op == opOpen || c.passes(op, next) {
			st = ok
		}
	}
	return c.setCurrent(n, st)
}

// passes tells whether an operation with some arguments is carried out although the current file is barred.
func (c *compound) passes(op uint32, args xdr.Reader) bool {
	switch op {
	case opLookup, opLookupParent, opPutFH, opPutPubFH, opPutRootFH, opRestoreFH, opSecInfo, opSecInfoNoName:
		return true
	case opGetAttr: // which tells nothing of the file then. Linux asks by its machine's flavor, and before a CLOSE.
		want, _ := readBitmap(&args)
		return want == ofServer || c.left > 1 && c.cleansUp(args.Uint32())
	}
	return c.cleansUp(op)
}

// ofServer is the attributes that are of no file: lease_time.
var ofServer = bitsOf(10)

func (c *compound) secInfo() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	return c.tellFlavors(c.child(name))
}

func (c *compound) secInfoNoName() status {
	ofParent := c.r.Bool()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case c.cur.none():
		return errNoFileHandle
	case ofParent:
		return c.tellFlavors(c.parent())
	}
	return c.tellFlavors(c.cur, ok)
}

// tellFlavors lists those of what was found; the current file handle is used up.
func (c *compound) tellFlavors(n node, st status) status {
	if st != ok && st != errWrongSec {
		return st
	}
	list := []string{admin.SecSys}
	if n.export != nil {
		list = n.rule.Flavors()
	} else if c.s.Keytab() != nil { // any is good above exports
		list = flavors
	}
	c.cur = node{}
	c.w.Uint32(uint32(len(list)))
	for _, name := range list {
		if name == admin.SecSys {
			c.w.Uint32(authSys)
			continue
		}
		c.w.Uint32(oncrpc.AuthGSS)
		c.w.Text(krb5.OID)
		c.w.Uint32(0) // the usual quality of protection
		c.w.Uint32(uint32(slices.Index(flavors, name)))
	}
	return ok
}
