// iload puts load on one iSCSI LUN through libiscsi (Debian: libiscsi-dev): one
// thread, S sessions polled together, Q commands outstanding on each. It destroys
// what is on the LUN if it writes. It prints
//
//	commands a second, MiB/s, mean latency in us, p50, p99, errors, seconds
#include <getopt.h>
#include <iscsi/iscsi.h>
#include <iscsi/scsi-lowlevel.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

struct session {
	struct iscsi_context *iscsi;
	int lun;
	uint64_t next; // of sequential load, in blocks
	int inflight;
	int failed;
};

// slot is one command at a time.
struct slot {
	struct session *s;
	double began;
	unsigned char *buf;
};

static int depth = 1, size = 4096, writes, sequential, sessions = 1, fua;
static int block = 512;
static uint64_t span; // in blocks
static double seconds = 5, end;
static uint64_t done, errors;
static float *latency;
static size_t latencies, room;
static uint64_t seed = 88172645463325252ull;

static double now(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

static uint64_t draw(void)
{
	seed ^= seed << 13;
	seed ^= seed >> 7;
	seed ^= seed << 17;
	return seed;
}

static void issue(struct slot *x);

static void answered(struct iscsi_context *iscsi, int status, void *data, void *private)
{
	struct slot *x = private;
	struct scsi_task *task = data;
	double us = (now() - x->began) * 1e6;
	(void)iscsi;

	x->s->inflight--;
	if (status != SCSI_STATUS_GOOD) {
		if (errors++ < 3)
			fprintf(stderr, "status %d: %s\n", status, iscsi_get_error(x->s->iscsi));
		if (status == SCSI_STATUS_CANCELLED || status == SCSI_STATUS_ERROR)
			x->s->failed = 1;
	} else {
		if (latencies == room) {
			room = room ? 2 * room : 1 << 20;
			latency = realloc(latency, room * sizeof *latency);
			if (!latency)
				exit(1);
		}
		latency[latencies++] = us;
		done++;
	}
	if (task)
		scsi_free_scsi_task(task);
	if (now() < end && !x->s->failed)
		issue(x);
}

static void issue(struct slot *x)
{
	struct session *s = x->s;
	uint64_t n = size / block, lba;
	struct scsi_task *task;

	if (sequential) {
		lba = s->next;
		s->next += n;
		if (s->next + n > span)
			s->next = 0;
	} else {
		lba = draw() % (span / n) * n;
	}
	x->began = now();
	if (writes) {
		task = iscsi_write16_task(s->iscsi, s->lun, lba, x->buf, size, block, 0, 0, fua, 0, 0, answered, x);
	} else {
		task = iscsi_read16_task(s->iscsi, s->lun, lba, size, block, 0, 0, 0, 0, 0, answered, x);
		if (task)
			scsi_task_add_data_in_buffer(task, size, x->buf);
	}
	if (!task) {
		fprintf(stderr, "issue: %s\n", iscsi_get_error(s->iscsi));
		s->failed = 1;
		errors++;
		return;
	}
	s->inflight++;
}

static int compare(const void *a, const void *b)
{
	float x = *(const float *)a, y = *(const float *)b;
	return (x > y) - (x < y);
}

// login opens a session under a name of its own.
static int login(struct session *s, int number, const char *address)
{
	char name[64];
	struct iscsi_url *url;

	snprintf(name, sizeof name, "iqn.2026-01.org.example.load:c%d", number);
	s->iscsi = iscsi_create_context(name);
	url = iscsi_parse_full_url(s->iscsi, address);
	if (!url) {
		fprintf(stderr, "%s\n", iscsi_get_error(s->iscsi));
		return -1;
	}
	iscsi_set_session_type(s->iscsi, ISCSI_SESSION_NORMAL);
	iscsi_set_header_digest(s->iscsi, ISCSI_HEADER_DIGEST_NONE);
	iscsi_set_targetname(s->iscsi, url->target);
	iscsi_set_noautoreconnect(s->iscsi, 1);
	s->lun = url->lun;
	if (iscsi_full_connect_sync(s->iscsi, url->portal, url->lun)) {
		fprintf(stderr, "login: %s\n", iscsi_get_error(s->iscsi));
		return -1;
	}
	return 0;
}

// measure finds the size of the LUN.
static int measure(struct session *s)
{
	struct scsi_task *task = iscsi_readcapacity16_sync(s->iscsi, s->lun);
	struct scsi_readcapacity16 *r = task ? scsi_datain_unmarshall(task) : NULL;

	if (!r) {
		fprintf(stderr, "read capacity: %s\n", iscsi_get_error(s->iscsi));
		return -1;
	}
	block = r->block_length;
	span = r->returned_lba + 1;
	span -= span % (size / block);
	scsi_free_scsi_task(task);
	return 0;
}

// serve goes on until every command is answered.
static void serve(struct session *all)
{
	struct pollfd *p = calloc(sessions, sizeof *p);

	for (;;) {
		int busy = 0;
		for (int i = 0; i < sessions; i++) {
			p[i].fd = iscsi_get_fd(all[i].iscsi);
			p[i].events = iscsi_which_events(all[i].iscsi);
			p[i].revents = 0;
			busy += all[i].inflight;
		}
		if (!busy)
			break;
		if (now() > end + 20) {
			fprintf(stderr, "%d commands are not answered 20 s after the end\n", busy);
			errors += busy;
			break;
		}
		poll(p, sessions, 1000);
		for (int i = 0; i < sessions; i++) {
			if (!p[i].revents || iscsi_service(all[i].iscsi, p[i].revents) >= 0)
				continue;
			fprintf(stderr, "connection: %s\n", iscsi_get_error(all[i].iscsi));
			errors += all[i].inflight;
			all[i].inflight = 0;
			all[i].failed = 1;
		}
	}
	free(p);
}

int main(int argc, char **argv)
{
	int option;
	while ((option = getopt(argc, argv, "q:b:wsS:t:f")) > 0)
		switch (option) {
		case 'q': depth = atoi(optarg); break;
		case 'b': size = atoi(optarg); break;
		case 'w': writes = 1; break;
		case 's': sequential = 1; break;
		case 'S': sessions = atoi(optarg); break;
		case 't': seconds = atof(optarg); break;
		case 'f': fua = 1; break;
		default: return 2;
		}
	if (optind != argc - 1) {
		fprintf(stderr, "iload [-q depth] [-b bytes] [-w] [-f (FUA)] [-s (sequential)] [-S sessions] [-t seconds] URL\n");
		return 2;
	}
	struct session *all = calloc(sessions, sizeof *all);
	struct slot *slots = calloc((size_t)sessions * depth, sizeof *slots);
	for (int i = 0; i < sessions; i++) {
		if (login(&all[i], i, argv[optind]) || (i == 0 && measure(&all[i])))
			return 1;
		all[i].next = span / sessions * i / (size / block) * (size / block);
	}
	double began = now();
	end = began + seconds;
	for (int i = 0; i < sessions * depth; i++) {
		slots[i].s = &all[i / depth];
		if (posix_memalign((void **)&slots[i].buf, 4096, size))
			return 1;
		for (int k = 0; k + 8 <= size; k += 8) {
			uint64_t v = draw();
			memcpy(slots[i].buf + k, &v, 8);
		}
		issue(&slots[i]);
	}
	serve(all);
	double took = now() - began, sum = 0;
	qsort(latency, latencies, sizeof *latency, compare);
	for (size_t i = 0; i < latencies; i++)
		sum += latency[i];
	printf("%.0f %.1f %.1f %.1f %.1f %lu %.3f\n", done / took, done * (double)size / took / (1 << 20),
	       latencies ? sum / latencies : 0, latencies ? latency[latencies / 2] : 0,
	       latencies ? latency[latencies * 99 / 100] : 0, (unsigned long)errors, took);
	return errors != 0;
}
