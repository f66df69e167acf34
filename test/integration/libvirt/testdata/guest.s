# A boot sector that appends to a log on its disk: sector n is filled with the number n. It reads the whole
# log when it boots, and each sector after writing it. It switches off when the power button is pressed.
# It prints one character for each event to the serial port:
#   B  it has booted and checked the log    .  a write succeeded    S  it switches off
#   E  a request failed                     X  a read returned wrong data
	.code16
	.set buffer, 0x8000
	.set packet, 0x9000
	.set acpi, 0x600	# the BIOS puts the power management registers here
	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	mov %ax, %ss
	mov $0x7c00, %sp
	cld
	mov $acpi+2, %dx	# enable the power button
	mov $0x100, %ax
	out %ax, %dx
	xor %ebp, %ebp		# the current sector

scan:	inc %ebp
	call read
	cmpl $0, buffer
	je 1f
	call compare
	jmp scan
1:	mov $'B', %al
	call print

append:	mov %ebp, %eax
	mov $buffer, %di
	mov $128, %cx
	rep stosl
	mov $0x4300, %ax
	call transfer
	mov $'.', %al
	call print
	call read
	call compare
	inc %ebp
	sti
	hlt
	mov $acpi, %dx
	in %dx, %ax
	test $0x100, %ax
	jz append
	mov $'S', %al
	call print
	mov $acpi+4, %dx
	mov $0x2000, %ax
	out %ax, %dx
	jmp halt

compare:
	mov %ebp, %eax
	mov $buffer, %di
	mov $128, %cx
	repe scasl
	mov $'X', %al
	jne fail
	ret

read:	notl buffer
	mov $0x4200, %ax
# transfer calls the disk function %ax for the current sector.
transfer:
	movl $0x10010, packet	# 16 bytes, one sector
	movl $buffer, packet+4
	mov %ebp, packet+8
	movl $0, packet+12
	mov $packet, %si
	mov $0x80, %dl
	int $0x13
	mov $'E', %al
	jc fail
	ret

fail:	call print
halt:	hlt
	jmp halt

print:	mov $0x3f8, %dx
	out %al, %dx
	ret

	.org 510
	.word 0xaa55
