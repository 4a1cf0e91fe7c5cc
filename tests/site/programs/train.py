"""Fits a slope. Rank 0 has data with the slope 2, rank 1 with 4: together they find 3."""

import socket

import torch
import torch.distributed

torch.distributed.init_process_group("gloo")
model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(1, 1, bias=False))
optimizer = torch.optim.SGD(model.parameters(), lr=0.5)
x = torch.linspace(-1, 1, 20).unsqueeze(1)
y = x * (2 + 2 * torch.distributed.get_rank())
for _ in range(50):
    optimizer.zero_grad()
    torch.nn.functional.mse_loss(model(x), y).backward()
    optimizer.step()
print(f"slope {model.module.weight.item():.2f} on {socket.gethostname()}", flush=True)
torch.distributed.barrier()
torch.distributed.destroy_process_group()
