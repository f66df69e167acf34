package wire

import (
	"encoding/json"

	"github.com/ashlarfs/ashlar"
)

// Limits of one explanation.
const (
	// ExplainMax is the most placement groups in one answer; the rest follows
	// by Explain.After.
	ExplainMax = 256
	// ExplainLostMax is the most nodes, and the most disks, supposed lost.
	ExplainLostMax = 256
)

// Explain asks the leader why placement groups are as they are, and what would
// become of them. It is about the groups in Groups, or those with a member on
// Disk or on Node, or if none of these is given about all of them; at most
// ExplainMax above After are answered at once. LostNodes and LostDisks are
// supposed to be gone for good from now on. Answer: ExplainReply.
//
//wire:message 203
type Explain struct {
	Groups    []ashlar.PGID `wire:"ExplainMax"`
	Disk      ashlar.DiskID
	Node      string `wire:"ashlar.NameMax"`
	After     ashlar.PGID
	LostNodes []string        `wire:"ExplainLostMax,ashlar.NameMax"`
	LostDisks []ashlar.DiskID `wire:"ExplainLostMax"`
}

// ExplainReply is an Explanation as JSON, as StatusReply is.
//
//wire:message 204
type ExplainReply struct {
	JSON []byte `wire:"BodyMax-64"`
}

// Set replaces the reply's content by e.
func (m *ExplainReply) Set(e *Explanation) (err error) {
	m.JSON, err = json.Marshal(e)
	return err
}

// Get parses the reply's content.
func (m *ExplainReply) Get() (*Explanation, error) {
	e := new(Explanation)
	if err := json.Unmarshal(m.JSON, e); err != nil {
		return nil, ashlar.E("explain", ashlar.Corrupt, "", err)
	}
	return e, nil
}
