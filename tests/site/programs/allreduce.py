"""Sums the ranks with the MPI library that the argument names. Needs no compiler."""

import ctypes
import os
import socket
import sys

mpi = ctypes.CDLL(sys.argv[1], ctypes.RTLD_GLOBAL)
if "mpich" in sys.argv[1]:
    world, integer, add = 0x44000000, 0x4C000405, 0x58000003
else:
    world, integer, add = (
        ctypes.byref(ctypes.c_int.in_dll(mpi, f"ompi_mpi_{name}"))
        for name in ["comm_world", "int", "op_sum"]
    )
rank, total = ctypes.c_int(), ctypes.c_int()
mpi.MPI_Init(None, None)
mpi.MPI_Comm_rank(world, ctypes.byref(rank))
mpi.MPI_Allreduce(ctypes.byref(rank), ctypes.byref(total), 1, integer, add, world)
os.write(1, f"{socket.gethostname()} {total.value}\n".encode())
mpi.MPI_Finalize()
