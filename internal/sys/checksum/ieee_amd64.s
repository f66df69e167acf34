#include "textflag.h"

// FOLD multiplies the halves of acc by those of X0, and adds next.
#define FOLD(acc, next) \
	MOVO      acc, X5;        \
	PCLMULQDQ $0x00, X0, acc; \
	PCLMULQDQ $0x11, X0, X5;  \
	MOVOU     next, X6;       \
	PXOR      X5, acc;        \
	PXOR      X6, acc

// func fold(out *[16]byte, factors *[4]uint64, p []byte)
TEXT ·fold(SB), NOSPLIT, $0-40
	MOVQ  factors+8(FP), DX
	MOVQ  p_base+16(FP), SI
	MOVQ  p_len+24(FP), CX
	MOVOU 0(SI), X1
	MOVOU 16(SI), X2
	MOVOU 32(SI), X3
	MOVOU 48(SI), X4
	MOVL  $0xffffffff, AX // the CRC's initial value
	MOVQ  AX, X0
	PXOR  X0, X1
	MOVOU 0(DX), X0
	JMP   next

loop:
	ADDQ $64, SI
	FOLD(X1, 0(SI))
	FOLD(X2, 16(SI))
	FOLD(X3, 32(SI))
	FOLD(X4, 48(SI))

next:
	SUBQ $64, CX
	JGT  loop

	MOVOU 16(DX), X0
	FOLD(X1, X2)
	FOLD(X1, X3)
	FOLD(X1, X4)
	MOVQ  out+0(FP), DI
	MOVOU X1, (DI)
	RET
