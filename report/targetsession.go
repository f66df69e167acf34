package report

// TargetSession is the iSCSI session of an initiator with a target. Package admin lists them.
type TargetSession struct {
	Target      string             `json:"target"`      // iSCSI name of the target
	ID          uint16             `json:"id"`          // TSIH (RFC 7143 §11.12.6)
	Initiator   string             `json:"initiator"`   // iSCSI name of the initiator
	Alias       string             `json:"alias"`       // human-readable name of the initiator
	Since       int64              `json:"since_ns"`    // time of the login, in Unix nanoseconds
	Connections []TargetConnection `json:"connections"` // TCP connections
	Units       []UnitUse          `json:"units"`       // counters by logical unit
}

// TargetConnection is a TCP connection of an iSCSI session.
type TargetConnection struct {
	ID            uint16 `json:"id"`   // connection ID (CID)
	From          string `json:"from"` // host:port of the initiator
	To            string `json:"to"`   // host:port of the portal
	ConnectionUse        // traffic counters
}

// ConnectionUse counts the traffic of an iSCSI connection.
type ConnectionUse struct {
	ReceivedBytes uint64 `json:"received_bytes"` // data bytes from the initiator
	SentBytes     uint64 `json:"sent_bytes"`     // data bytes to the initiator
	DataOut       uint64 `json:"data_out"`       // Data-Out PDUs
	DataIn        uint64 `json:"data_in"`        // Data-In PDUs
	Commands      uint64 `json:"commands"`       // SCSI Command PDUs
	Responses     uint64 `json:"responses"`      // SCSI Response PDUs, which most reads do not need
}

// UnitUse counts the I/O of an iSCSI session on a logical unit.
type UnitUse struct {
	LUN        uint16 `json:"lun"`         // number of the unit
	Reads      uint64 `json:"reads"`       // read commands
	ReadBytes  uint64 `json:"read_bytes"`  // bytes read
	Writes     uint64 `json:"writes"`      // write commands
	WriteBytes uint64 `json:"write_bytes"` // bytes written
	Errors     uint64 `json:"errors"`      // failed commands
}
