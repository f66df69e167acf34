# A boot sector that writes and verifies a ring of 64 sectors, 256 KiB apart, through the BIOS.
# It prints one character for each event to QEMU's debug console:
#   .  a write succeeded    W  a write failed    R  a read failed    X  a read returned wrong data
	.code16
	.set ring, 64
	.set buffer, 0x8000
	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	mov %ax, %ss
	mov $0x7c00, %sp
	cld
	mov $0x34, %al		# let the timer tick every 7 ms
	out %al, $0x43
	mov $0x20, %al
	out %al, $0x40
	out %al, $0x40
	rdtsc			# two guests write different values
	mov %eax, first
	mov %eax, %ebp		# the next value

round:	sti
	hlt
	mov $1, %ecx
	call verify
	mov $ring, %ecx
	call verify
	mov %ebp, %eax
	mov %ebp, %ebx
	mov $buffer, %di
	mov $128, %cx
	rep stosl
	mov $0x4300, %ax
	call transfer
	mov $'W', %al
	jc 1f
	inc %ebp
	mov $'.', %al
1:	out %al, $0xe9
	jmp round

# verify checks the value that was written %ecx rounds ago, if any.
verify:	mov %ebp, %eax
	sub first, %eax
	cmp %ecx, %eax
	jb 2f
	mov %ebp, %ebx
	sub %ecx, %ebx
	notl buffer
	mov $0x4200, %ax
	call transfer
	mov $'R', %al
	jc 1f
	mov %ebx, %eax
	mov $buffer, %di
	mov $128, %cx
	repe scasl
	je 2f
	mov $'X', %al
1:	out %al, $0xe9
2:	ret

# transfer calls the disk function %ax for the sector of the value %ebx. It sets the carry flag on failure.
transfer:
	mov %bx, %dx
	and $ring-1, %dx
	shl $9, %dx
	inc %dx
	movzwl %dx, %edx
	mov %edx, sector
	movl $0x10010, packet	# 16 bytes, one sector
	movl $buffer, packet+4
	movl $0, sector+4
	mov $packet, %si
	mov $0x80, %dl
	int $0x13
	ret

# The variables are outside the page of the code, which the emulator would otherwise translate again.
	.set first, 0x9000
	.set packet, 0x9010
	.set sector, packet+8

	.org 510
	.word 0xaa55
