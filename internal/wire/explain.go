package wire

import (
	"encoding/json"

	"github.com/ashlarfs/ashlar"
)

const (
	kindExplain      Kind = 203
	kindExplainReply Kind = 204
)

var (
	_ = register[Explain]()
	_ = register[ExplainReply]()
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
type Explain struct {
	Groups    []ashlar.PGID
	Disk      ashlar.DiskID
	Node      string
	After     ashlar.PGID
	LostNodes []string
	LostDisks []ashlar.DiskID
}

// Kind implements Message.
func (*Explain) Kind() Kind { return kindExplain }

// Fields implements Message.
func (m *Explain) Fields(c *Codec) {
	U32s(c, &m.Groups, ExplainMax)
	U32(c, &m.Disk)
	Text(c, &m.Node, ashlar.NameMax)
	U32(c, &m.After)
	List(c, &m.LostNodes, ExplainLostMax, func(c *Codec, s *string) { Text(c, s, ashlar.NameMax) })
	U32s(c, &m.LostDisks, ExplainLostMax)
}

// ExplainReply is an Explanation as JSON, as StatusReply is.
type ExplainReply struct {
	JSON []byte
}

// Kind implements Message.
func (*ExplainReply) Kind() Kind { return kindExplainReply }

// Fields implements Message.
func (m *ExplainReply) Fields(c *Codec) { Blob(c, &m.JSON, BodyMax-64) }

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
