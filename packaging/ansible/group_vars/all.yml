---
# Keeps passwords and tokens out of temporary files, and saves connections.
ansible_pipelining: true
ansible_python_interpreter: auto_silent
