# shellcheck shell=bash
uv pip install --quiet --no-deps --requirement tes-snakemake.txt
# Each job of Snakemake installs the storage plugin with pip, and jobs must not need PyPI.
"$VIRTUAL_ENV/bin/pip" download --quiet --no-deps --dest "$VIRTUAL_ENV/wheels" \
    "$(grep '^snakemake-storage-plugin-s3==' tes-snakemake.txt)"
