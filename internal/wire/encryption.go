package wire

// Messages of encryption at rest. They exist since 0.13.0.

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
//
//wire:message 1410
type GetEncryption struct{}

// EncryptionReport describes the storage of one node.
//
//wire:message 1411
type EncryptionReport struct {
	Locations []byte `wire:"reportMax"`   // a list of report.StorageLocation as JSON
	Settings  []byte `wire:"DocumentMax"` // the node's copy of the EncryptionSettings as JSON
}

// GetJoinRules asks any node for the requirements of new nodes. A join token may send it. Answer: JoinRules.
//
//wire:message 1412
type GetJoinRules struct{}

// JoinRules has the requirements that a machine must check before it stores the cluster's secret.
//
//wire:message 1413
type JoinRules struct {
	EncryptionRequired bool
}
