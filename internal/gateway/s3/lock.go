package s3

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	retentionYearsMax = 100 // of a default retention period
	// retainUntilYearMax is the last year that nanoseconds since 1970 cover completely.
	retainUntilYearMax = 2261
)

// The names that the S3 API has for the values of three enumerations.
var (
	retentionModes   = []string{wire.Governance: "GOVERNANCE", wire.Compliance: "COMPLIANCE"}
	legalHolds       = []string{wire.LegalHoldOn: "ON", wire.LegalHoldOff: "OFF"}
	versioningStates = []string{wire.VersioningEnabled: "Enabled", wire.VersioningSuspended: "Suspended"}
)

func nameOf[T ~uint8](names []string, v T) string {
	if int(v) >= len(names) {
		return ""
	}
	return names[v]
}

// valueOf returns the value with a name. The empty name is valid, and has the value 0.
func valueOf[T ~uint8](names []string, name string) (v T, ok bool) {
	i := slices.Index(names, name)
	return T(max(i, 0)), i >= 0
}

var (
	errNoBucketLock = s3err.InvalidRequest.New("Bucket is missing Object Lock Configuration")
	errNoObjectLock = s3err.NoSuchObjectLockConfiguration.New("The specified object does not have a ObjectLock configuration.")
)

// parseRetainUntil parses the end of a retention period. It keeps milliseconds, as replies do.
func parseRetainUntil(name, value string, now time.Time) (int64, error) {
	t, err := time.Parse(time.RFC3339, value)
	switch {
	case err != nil:
		return 0, invalidArgument(name, value, "The retain until date must be provided in ISO 8601 format")
	case !t.After(now):
		return 0, invalidArgument(name, value, "The retain until date must be in the future!")
	case t.Year() > retainUntilYearMax:
		return 0, invalidArgument(name, value, "The retain until date must not be after the year "+strconv.Itoa(retainUntilYearMax)+".")
	}
	return t.Truncate(time.Millisecond).UnixNano(), nil
}

// formatRetainUntil rounds up, so that a client that sends the date back does not shorten the period.
func formatRetainUntil(until int64) string {
	return time.Unix(0, until).Add(time.Millisecond - 1).UTC().Format(xmlTimeFormat)
}

// parseLockHeaders returns the lock of a new object.
func parseLockHeaders(h http.Header, now time.Time) (l wire.ObjectLock, err error) {
	const (
		modeName, dateName, holdName = "x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date", "x-amz-object-lock-legal-hold"
		both                         = dateName + " and " + modeName + " must both be supplied."
	)
	mode, date, hold := h.Get("X-Amz-Object-Lock-Mode"), h.Get("X-Amz-Object-Lock-Retain-Until-Date"), h.Get("X-Amz-Object-Lock-Legal-Hold")
	var modeOK, holdOK bool
	l.Mode, modeOK = valueOf[wire.RetentionMode](retentionModes, mode)
	l.LegalHold, holdOK = valueOf[wire.LegalHold](legalHolds, hold)
	switch {
	case mode != "" && date == "":
		err = invalidArgument(dateName, "", both)
	case mode == "" && date != "":
		err = invalidArgument(modeName, "", both)
	case !modeOK:
		err = invalidArgument(modeName, mode, "Unknown wormMode directive.")
	case !holdOK:
		err = invalidArgument(holdName, hold, "Legal Hold must be either of 'ON' or 'OFF'")
	case date != "":
		l.Until, err = parseRetainUntil(dateName, date, now)
	}
	return l, err
}

// parseRetention parses the body of PutObjectRetention. An empty Retention removes the period.
func parseRetention(data []byte, now time.Time) (l wire.ObjectLock, err error) {
	var doc struct {
		Mode, RetainUntilDate string
		Unknown               s3xml.Unknown `xml:",any"`
	}
	if err := s3xml.Decode(data, "Retention", &doc); err != nil {
		return l, err
	}
	var ok bool
	if l.Mode, ok = valueOf[wire.RetentionMode](retentionModes, doc.Mode); !ok || (doc.Mode == "") != (doc.RetainUntilDate == "") || len(doc.Unknown) > 0 {
		return l, errMalformedXML
	}
	if doc.Mode != "" {
		l.Until, err = parseRetainUntil("RetainUntilDate", doc.RetainUntilDate, now)
	}
	return l, err
}

// putRetention serves PutObjectRetention.
func (r *request) putRetention() error {
	data, err := r.readDocument(documentMax)
	if err != nil {
		return err
	}
	lock, err := parseRetention(data, r.now())
	if err != nil {
		return err
	}
	return r.setLock(wire.SetObject{SetRetention: true, Lock: lock, Bypass: r.bypasses(r.key, r.version)})
}

// putLegalHold serves PutObjectLegalHold.
func (r *request) putLegalHold() error {
	var doc struct{ Status string }
	if err := r.readXML("LegalHold", &doc); errors.Is(err, errMissingBody) {
		return errMalformedXML
	} else if err != nil {
		return err
	}
	hold, _ := valueOf[wire.LegalHold](legalHolds, doc.Status)
	if hold == wire.LegalHoldUnset {
		return errMalformedXML
	}
	return r.setLock(wire.SetObject{SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: hold}})
}

func (r *request) setLock(m wire.SetObject) error {
	p := r.permission()
	p.lock = m.Lock
	if err := r.authorize(p); err != nil {
		return err
	}
	err := r.setObject(m, http.StatusOK)
	if errors.Is(err, ashlar.Unsupported) {
		return errNoBucketLock
	}
	return err
}

// getRetention serves GetObjectRetention.
func (r *request) getRetention() error {
	o, err := r.headObject()
	if err != nil {
		return err
	}
	if o.Lock.Mode == wire.NoRetention {
		return r.explainNoLock()
	}
	x := newXML("Retention")
	x.text("Mode", nameOf(retentionModes, o.Lock.Mode))
	x.text("RetainUntilDate", formatRetainUntil(o.Lock.Until))
	return r.sendXML(x)
}

// getLegalHold serves GetObjectLegalHold.
func (r *request) getLegalHold() error {
	o, err := r.headObject()
	if err != nil {
		return err
	}
	if o.Lock.LegalHold == wire.LegalHoldUnset {
		return r.explainNoLock()
	}
	x := newXML("LegalHold")
	x.text("Status", nameOf(legalHolds, o.Lock.LegalHold))
	return r.sendXML(x)
}

// explainNoLock returns the error for a version without the retention or the legal hold that was asked for.
func (r *request) explainNoLock() error {
	s, err := r.settings()
	switch {
	case err != nil:
		return err
	case !s.ObjectLock:
		return errNoBucketLock
	}
	return errNoObjectLock
}

// getLockConfiguration serves GetObjectLockConfiguration.
func (r *request) getLockConfiguration() error {
	s, err := r.settings()
	if err != nil {
		return err
	}
	if !s.ObjectLock {
		return s3err.ObjectLockConfigurationNotFoundError.New("Object Lock configuration does not exist for this bucket").With("BucketName", r.bucketName)
	}
	x := newXML("ObjectLockConfiguration")
	x.text("ObjectLockEnabled", "Enabled")
	if s.DefaultMode != wire.NoRetention {
		x.open("Rule")
		x.open("DefaultRetention")
		x.text("Mode", nameOf(retentionModes, s.DefaultMode))
		if s.DefaultDays > 0 {
			x.number("Days", uint64(s.DefaultDays))
		} else {
			x.number("Years", uint64(s.DefaultYears))
		}
		x.close("DefaultRetention")
		x.close("Rule")
	}
	return r.sendXML(x)
}

// lockConfiguration is the body of PutObjectLockConfiguration.
type lockConfiguration struct {
	ObjectLockEnabled string
	Rule              *struct {
		DefaultRetention struct {
			Mode        string
			Days, Years *int32
			Unknown     s3xml.Unknown `xml:",any"`
		}
	}
	Unknown s3xml.Unknown `xml:",any"`
}

func (c *lockConfiguration) settings() (s wire.BucketSettings, err error) {
	s.ObjectLock = true
	if c.ObjectLockEnabled != "Enabled" || len(c.Unknown) > 0 {
		return s, errMalformedXML
	}
	if c.Rule == nil {
		return s, nil
	}
	d := c.Rule.DefaultRetention
	s.DefaultMode, _ = valueOf[wire.RetentionMode](retentionModes, d.Mode)
	switch {
	case s.DefaultMode == wire.NoRetention || (d.Days == nil) == (d.Years == nil) || len(d.Unknown) > 0:
		err = errMalformedXML
	case d.Days != nil:
		s.DefaultDays, err = checkPeriod("Days", *d.Days, 365*retentionYearsMax)
	default:
		s.DefaultYears, err = checkPeriod("Years", *d.Years, retentionYearsMax)
	}
	return s, err
}

func checkPeriod(unit string, n, limit int32) (uint32, error) {
	switch {
	case n < 1:
		return 0, invalidArgument(unit, strconv.Itoa(int(n)), "Default retention period must be a positive integer value.")
	case n > limit:
		return 0, invalidArgument(unit, strconv.Itoa(int(n)), "Default retention period too large.")
	}
	return uint32(n), nil
}

// putLockConfiguration serves PutObjectLockConfiguration.
func (r *request) putLockConfiguration() error {
	var c lockConfiguration
	if err := r.readXML("ObjectLockConfiguration", &c); err != nil {
		return err
	}
	s, err := c.settings()
	if err != nil {
		return err
	}
	return r.setBucket(wire.SetBucket{SetLock: true, Settings: s}, "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration")
}

// getVersioning serves GetBucketVersioning.
func (r *request) getVersioning() error {
	s, err := r.settings()
	if err != nil {
		return err
	}
	x := newXML("VersioningConfiguration")
	x.textIf("Status", nameOf(versioningStates, s.Versioning))
	return r.sendXML(x)
}

// putVersioning serves PutBucketVersioning.
func (r *request) putVersioning() error {
	var doc struct {
		Status, MfaDelete string
		Unknown           s3xml.Unknown `xml:",any"`
	}
	if err := r.readXML("VersioningConfiguration", &doc); err != nil {
		return err
	}
	state, _ := valueOf[wire.Versioning](versioningStates, doc.Status)
	switch {
	case doc.MfaDelete == "Enabled":
		return s3err.NotImplemented.New("MFA delete is not supported.")
	case state == wire.VersioningOff || doc.MfaDelete != "" && doc.MfaDelete != "Disabled" || len(doc.Unknown) > 0:
		return errMalformedXML
	}
	return r.setBucket(wire.SetBucket{SetVersioning: true, Settings: wire.BucketSettings{Versioning: state}},
		"An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.")
}

// setBucket changes the settings. conflict is the message for object lock without versioning.
func (r *request) setBucket(m wire.SetBucket, conflict string) error {
	ctx, err := r.beginBucketChange()
	if err != nil {
		return err
	}
	m.BucketRef = r.config.ref(false)
	if err := r.server.conf.Store.Do(ctx, &m, &wire.BucketList{}); errors.Is(err, ashlar.Conflict) {
		return s3err.InvalidBucketState.New("%s", conflict)
	} else if err != nil {
		return err
	}
	return r.sendStatus(http.StatusOK)
}
