package s3work

// Exemption is an error that the workload tolerates, or a check that it skips.
type Exemption int

// The exemptions. The simulation's table of exemptions has a row for each.
const (
	RequestFailed      Exemption = iota // no response, a server error or a transient error
	MountFailed                         // an error of a call on a mount
	ClockSkew                           // a refusal that a wrong clock explains
	ETagAfterOutage                     // the ETag of a shared file is not checked after a power loss
	ETagOfMount                         // If-Match may fail for an unchanged file that a mount has written
	RetentionAfterJump                  // a short retention period is not checked after a clock has jumped
	Exemptions                          // the number of exemptions
)

// exempt reports an exemption if the condition is true, and returns the condition.
func (w *Worker) exempt(e Exemption, condition bool) bool {
	if condition && w.Exempted != nil {
		w.Exempted(e)
	}
	return condition
}
