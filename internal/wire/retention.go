package wire

// RetentionDocument is the document that holds a [RetentionLimit] as JSON.
const RetentionDocument = "s3retention"

// RetentionDaysMax is the highest and the default limit: 100 years.
const RetentionDaysMax = 36525

// RetentionLimit bounds the retention period of new object locks. The masters enforce it.
type RetentionLimit struct {
	Days uint32 `json:"days"` // 0 means RetentionDaysMax
}

// RetentionDays returns the most days that a period of years and days can have.
func RetentionDays(years, days uint32) uint32 { return 365*years + (years+3)/4 + days }
