package wire

// Messages of encryption at rest. They exist since 0.13.0.
const (
	kindGetEncryption    Kind = 1410
	kindEncryptionReport Kind = 1411
	kindGetJoinRules     Kind = 1412
	kindJoinRules        Kind = 1413
)

var (
	_ = register[GetEncryption]()
	_ = register[EncryptionReport]()
	_ = register[GetJoinRules]()
	_ = register[JoinRules]()
)

// EncryptionDocument is the document that holds [EncryptionSettings] as JSON.
const EncryptionDocument = "encryption"

// EncryptionSettings are the cluster's settings for encryption at rest.
type EncryptionSettings struct {
	// Required makes the nodes refuse locations that are not encrypted.
	Required bool `json:"required"`
	// RecoveryKeys are the age public keys for metadata backups that leave the cluster.
	RecoveryKeys []string `json:"recovery_keys,omitempty"`
}

// GetEncryption asks any node to examine its storage. Answer: EncryptionReport.
type GetEncryption struct{}

// Kind implements Message.
func (*GetEncryption) Kind() Kind { return kindGetEncryption }

// Fields implements Message.
func (*GetEncryption) Fields(*Codec) {}

// EncryptionReport describes the storage of one node.
type EncryptionReport struct {
	Locations []byte // a list of report.StorageLocation as JSON
	Settings  []byte // the node's copy of the EncryptionSettings as JSON
}

// Kind implements Message.
func (*EncryptionReport) Kind() Kind { return kindEncryptionReport }

// Fields implements Message.
func (m *EncryptionReport) Fields(c *Codec) {
	Blob(c, &m.Locations, reportMax)
	Blob(c, &m.Settings, DocumentMax)
}

// GetJoinRules asks any node for the requirements of new nodes. A join token may send it. Answer: JoinRules.
type GetJoinRules struct{}

// Kind implements Message.
func (*GetJoinRules) Kind() Kind { return kindGetJoinRules }

// Fields implements Message.
func (*GetJoinRules) Fields(*Codec) {}

// JoinRules has the requirements that a machine must check before it stores the cluster's secret.
type JoinRules struct {
	EncryptionRequired bool
}

// Kind implements Message.
func (*JoinRules) Kind() Kind { return kindJoinRules }

// Fields implements Message.
func (m *JoinRules) Fields(c *Codec) { Bool(c, &m.EncryptionRequired) }
