package scsi

// The operation codes that are spoken of elsewhere.
const (
	opRequestSense = 0x03
	opInquiry      = 0x12
	opReportLUNs   = 0xa0

	opExtendedCopy    = 0x83
	opCompareAndWrite = 0x89
)

// table is every command there is, with its CDB usage data: which bits
// are looked at. The access column is that of SPC-4 table 66, SBC-3 table 13
// and, for RESERVE of another nexus, SPC-2 annex B.
func table() []operation {
	return []operation{
		{"TEST UNIT READY", "\x00\x00\x00\x00\x00\x04", false, looks, anywhere, (*Task).testUnitReady},
		{"REQUEST SENSE", "\x03\x01\x00\x00\xff\x04", false, always, attended | anywhere | here, (*Task).requestSense},
		{"READ(6)", "\x08\x1f\xff\xff\xff\x04", false, reads, loaded | delegable, (*Task).read},
		{"WRITE(6)", "\x0a\x1f\xff\xff\xff\x04", false, writes, changes, (*Task).write},
		{"INQUIRY", "\x12\x01\xff\xff\xff\x04", false, always, attended | anywhere | here, (*Task).inquiry},
		{"MODE SELECT(6)", "\x15\x11\x00\x00\xff\x04", false, writes, keeps, (*Task).modeSelect},
		{"RESERVE(6)", "\x16\x00\x00\x00\x00\x04", false, always, keeps, (*Task).reserve},
		{"RELEASE(6)", "\x17\x00\x00\x00\x00\x04", false, always, keeps, (*Task).release},
		{"MODE SENSE(6)", "\x1a\x08\xff\xff\xff\x04", false, reads, 0, (*Task).modeSense},
		{"START STOP UNIT", "\x1b\x01\x00\x0f\xf7\x04", false, always, keeps, (*Task).startStop},
		{"PREVENT ALLOW MEDIUM REMOVAL", "\x1e\x00\x00\x00\x03\x04", false, always, removable | keeps, (*Task).preventRemoval},
		{"READ CAPACITY(10)", "\x25\x00\x00\x00\x00\x00\x00\x00\x00\x04", false, always, loaded, (*Task).readCapacity},
		{"READ(10)", "\x28\xf8\xff\xff\xff\xff\x00\xff\xff\x04", false, reads, loaded | delegable, (*Task).read},
		{"WRITE(10)", "\x2a\xf8\xff\xff\xff\xff\x00\xff\xff\x04", false, writes, changes, (*Task).write},
		{"WRITE AND VERIFY(10)", "\x2e\xf6\xff\xff\xff\xff\x00\xff\xff\x04", false, writes, changes, (*Task).writeVerify},
		{"VERIFY(10)", "\x2f\xf6\xff\xff\xff\xff\x00\xff\xff\x04", false, reads, loaded, (*Task).verify},
		{"PRE-FETCH(10)", "\x34\x02\xff\xff\xff\xff\x00\xff\xff\x04", false, reads, loaded, (*Task).prefetch},
		{"SYNCHRONIZE CACHE(10)", "\x35\x02\xff\xff\xff\xff\x00\xff\xff\x04", false, writes, loaded, (*Task).synchronize},
		{"READ DEFECT DATA(10)", "\x37\x00\x1f\x00\x00\x00\x00\xff\xff\x04", false, writes, loaded, (*Task).readDefects},
		{"WRITE SAME(10)", "\x41\xf8\xff\xff\xff\xff\x00\xff\xff\x04", false, writes, changes, (*Task).writeSame},
		{"UNMAP", "\x42\x01\x00\x00\x00\x00\x00\xff\xff\x04", false, writes, changes | thin, (*Task).unmap},
		{"LOG SENSE", "\x4d\x01\xff\xff\x00\xff\xff\xff\xff\x04", false, always, 0, (*Task).logSense},
		{"MODE SELECT(10)", "\x55\x11\x00\x00\x00\x00\x00\xff\xff\x04", false, writes, keeps, (*Task).modeSelect},
		{"RESERVE(10)", "\x56\x00\x00\x00\x00\x00\x00\x00\x00\x04", false, always, keeps, (*Task).reserve},
		{"RELEASE(10)", "\x57\x00\x00\x00\x00\x00\x00\x00\x00\x04", false, always, keeps, (*Task).release},
		{"MODE SENSE(10)", "\x5a\x18\xff\xff\x00\x00\x00\xff\xff\x04", false, reads, 0, (*Task).modeSense},
		{"PERSISTENT RESERVE IN, READ KEYS", "\x5e\x00\x00\x00\x00\x00\x00\xff\xff\x04", true, looks, 0, (*Task).readKeys},
		{"PERSISTENT RESERVE IN, READ RESERVATION", "\x5e\x01\x00\x00\x00\x00\x00\xff\xff\x04", true, looks, 0, (*Task).readReservation},
		{"PERSISTENT RESERVE IN, REPORT CAPABILITIES", "\x5e\x02\x00\x00\x00\x00\x00\xff\xff\x04", true, looks, 0, (*Task).reportCapabilities},
		{"PERSISTENT RESERVE IN, READ FULL STATUS", "\x5e\x03\x00\x00\x00\x00\x00\xff\xff\x04", true, looks, 0, (*Task).readFullStatus},
		{"PERSISTENT RESERVE OUT, REGISTER", "\x5f\x00\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, RESERVE", "\x5f\x01\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, RELEASE", "\x5f\x02\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, CLEAR", "\x5f\x03\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, PREEMPT", "\x5f\x04\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, PREEMPT AND ABORT", "\x5f\x05\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, REGISTER AND IGNORE EXISTING KEY", "\x5f\x06\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"PERSISTENT RESERVE OUT, REGISTER AND MOVE", "\x5f\x07\xff\x00\x00\xff\xff\xff\xff\x04", true, looks, keeps, (*Task).persistent},
		{"EXTENDED COPY(LID1)", "\x83\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, writes, loaded | here, (*Task).extendedCopy},
		{"RECEIVE COPY STATUS(LID1)", "\x84\x00\xff\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, writes, here, (*Task).copyStatus},
		{"RECEIVE COPY OPERATING PARAMETERS", "\x84\x03\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, writes, here, (*Task).copyParameters},
		{"RECEIVE COPY FAILURE DETAILS(LID1)", "\x84\x04\xff\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, writes, here, (*Task).copyFailure},
		{"READ(16)", "\x88\xf8\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, reads, loaded | delegable, (*Task).read},
		{"COMPARE AND WRITE", "\x89\xf8\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\xff\x00\x04", false, writes, changes, (*Task).compareAndWrite},
		{"WRITE(16)", "\x8a\xf8\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, changes, (*Task).write},
		{"ORWRITE(16)", "\x8b\xf8\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, changes, (*Task).orWrite},
		{"WRITE AND VERIFY(16)", "\x8e\xf6\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, changes, (*Task).writeVerify},
		{"VERIFY(16)", "\x8f\xf6\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, reads, loaded, (*Task).verify},
		{"PRE-FETCH(16)", "\x90\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, reads, loaded, (*Task).prefetch},
		{"SYNCHRONIZE CACHE(16)", "\x91\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, loaded, (*Task).synchronize},
		{"WRITE SAME(16)", "\x93\xf9\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, changes, (*Task).writeSame},
		{"READ CAPACITY(16)", "\x9e\x10\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, always, loaded, (*Task).readCapacity16},
		{"GET LBA STATUS", "\x9e\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", true, reads, loaded, (*Task).lbaStatus},
		{"REPORT LUNS", "\xa0\x00\xff\x00\x00\x00\xff\xff\xff\xff\x00\x04", false, always, attended | anywhere | here, (*Task).reportLUNs},
		{"REPORT TARGET PORT GROUPS", "\xa3\xea\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, always, anywhere | here, (*Task).reportGroups},
		{"SET TARGET PORT GROUPS", "\xa4\x0a\x00\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, writes, here | explicit, (*Task).setGroups},
		{"REPORT SUPPORTED OPERATION CODES", "\xa3\x0c\x87\xff\xff\xff\xff\xff\xff\xff\x00\x04", true, reads, anywhere | here, (*Task).reportOperations},
		{"REPORT SUPPORTED TASK MANAGEMENT FUNCTIONS", "\xa3\x0d\x80\x00\x00\x00\xff\xff\xff\xff\x00\x04", true, reads, anywhere | here, (*Task).reportFunctions},
		{"READ(12)", "\xa8\xf8\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, reads, loaded | delegable, (*Task).read},
		{"WRITE(12)", "\xaa\xf8\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, changes, (*Task).write},
		{"WRITE AND VERIFY(12)", "\xae\xf6\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, changes, (*Task).writeVerify},
		{"VERIFY(12)", "\xaf\xf6\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, reads, loaded, (*Task).verify},
		{"READ DEFECT DATA(12)", "\xb7\x1f\xff\xff\xff\xff\xff\xff\xff\xff\x00\x04", false, writes, loaded, (*Task).readDefects},
	}
}
