package wire

// DrivesPrefix returns the beginning of the names of a node's drive records. The UUID of a disk
// follows, as in DiskStatus.UUID. Each record holds a JSON list of report.Drive. The disk's node
// writes it, and the leader adds it to the status.
func DrivesPrefix(node string) string { return "drives/" + node + "/" }
