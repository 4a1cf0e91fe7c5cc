//! The names of the variables for the columns of a sheet.

use api_types::limits::NAME_BYTES_MAX;

/// Precedes a name that is reserved, or begins with a digit.
pub(super) const PREFIX: &str = "ROW_";
/// Variables that change how a program behaves which the script does not pass them to. `*` stands
/// for any end, and follows only what begins no usual name of a column: `UV_DOSE`, `PET_SCAN`,
/// `GIT_COMMIT` and `STAR_OPTIONS` are data.
const RESERVED: [&str; 8] = [
    // Shells.
    "PATH HOME USER LOGNAME SHELL SHELLOPTS SHLVL PWD OLDPWD CDPATH UID EUID PPID GROUPS IFS ENV \
     RANDOM SECONDS LINENO LINES GID COLUMNS OPTARG OPTIND OPTERR PS1 PS2 PS4 BASH* ZDOTDIR \
     GLOBIGNORE EXECIGNORE FUNCNEST FUNCNAME PIPESTATUS PROMPT_COMMAND TMOUT TIMEFORMAT \
     EPOCHSECONDS EPOCHREALTIME SRANDOM POSIXLY_CORRECT",
    // The C library and the session.
    "LANG LANGUAGE TERM TERMINFO TZ TZDIR TMP TEMP TMPDIR HOSTNAME DISPLAY LD_* LC_* GLIBC_* \
     MALLOC_* GCONV_PATH LOCPATH NLSPATH HOSTALIASES LOCALDOMAIN RES_OPTIONS XDG_* XAUTHORITY \
     EDITOR PAGER NO_COLOR",
    // The cluster, its clients, and the commands of Slurm.
    "GO_* GODOCKER GODOCKER_* GOGOCKER* GOCTL_* SLURM SLURM_* SLURMD_* SBATCH_* SRUN_* SALLOC_* \
     SQUEUE_* SACCT_* SINFO_* SCANCEL_* SCONTROL_*",
    // Proxies, certificates and credentials.
    "http_proxy https_proxy ftp_proxy all_proxy no_proxy HTTP_PROXY HTTPS_PROXY FTP_PROXY \
     ALL_PROXY NO_PROXY SSL_CERT_* SSLKEYLOGFILE OPENSSL_* REQUESTS_CA_BUNDLE CURL_CA_BUNDLE \
     CURL_HOME WGETRC NETRC SSH_AUTH_SOCK SSH_ASKPASS* KRB5* GNUPGHOME AWS_ACCESS_KEY_ID \
     AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_PROFILE AWS_REGION AWS_DEFAULT_* AWS_ENDPOINT_* \
     AWS_CA_BUNDLE AWS_CONFIG_FILE AWS_SHARED_* GOOGLE_APPLICATION_CREDENTIALS",
    // Interpreters and runtimes.
    "PYTHON* VIRTUAL_ENV MPLBACKEND MPLCONFIGDIR PERL5* PERLLIB PERLIO PERL_* RUBYOPT RUBYLIB \
     RUBYPATH GEM_HOME GEM_PATH BUNDLE_GEMFILE CLASSPATH JAVA_HOME JAVA_OPTS JAVA_TOOL_OPTIONS \
     _JAVA_OPTIONS JDK_JAVA_OPTIONS NODE_OPTIONS NODE_PATH NODE_EXTRA_CA_CERTS NODE_TLS_* R_HOME \
     R_LIBS* R_PROFILE R_PROFILE_USER R_ENVIRON R_ENVIRON_USER R_USER R_DEFAULT_PACKAGES \
     R_MAX_VSIZE RENV_* JULIA_* LUA_PATH* LUA_CPATH* LUA_INIT* TCLLIBPATH PHPRC MATLABPATH \
     DOTNET_* GOMAXPROCS GOMEMLIMIT GOGC GODEBUG",
    // Tools that read options from a variable.
    "TAR_OPTIONS GZIP BZIP BZIP2 XZ_OPT XZ_DEFAULTS ZSTD_CLEVEL ZSTD_NBTHREADS ZIPOPT UNZIP \
     UNZIPOPT GREP_OPTIONS AWKPATH AWKLIBPATH MAKEFLAGS MAKEFILES GNUMAKEFLAGS RSYNC_* GIT_DIR \
     GIT_WORK_TREE GIT_EXEC_PATH GIT_CONFIG* GIT_SSH* GIT_SSL_* GIT_ASKPASS GIT_PROXY_COMMAND",
    // Packages, modules, containers and workflows.
    "CONDA_* CONDARC MAMBA_* PIXI_* PIP_INDEX_URL PIP_EXTRA_INDEX_URL PIP_CONFIG_FILE PIP_TARGET \
     UV_INDEX_URL UV_DEFAULT_INDEX UV_CONFIG_FILE UV_CACHE_DIR UV_PYTHON* MODULEPATH MODULESHOME \
     LOADEDMODULES LMOD_* APPTAINER_* APPTAINERENV_* SINGULARITY_* SINGULARITYENV_* DOCKER_HOST \
     DOCKER_CONFIG NXF_* SNAKEMAKE_*",
    // Threads, GPUs and MPI.
    "OMP_* GOMP_* KMP_* MKL_* OPENBLAS_* BLIS_* NUMEXPR_* NUMBA_* RAYON_* CUDA_* NVIDIA_* NCCL_* \
     GLOO_* ROCR_* HIP_VISIBLE_DEVICES PYTORCH_* XLA_* TF_CONFIG TF_CPP_* OMPI_* PRTE_* PMIX_* \
     MPICH_* I_MPI_* UCX_* FI_PROVIDER PMI_FD PMI_RANK PMI_SIZE HYDRA_HOST_FILE HYDRA_IFACE \
     HYDRA_LAUNCHER* HYDRA_RMK MASTER_ADDR MASTER_PORT PET_MASTER_* PET_NNODES PET_NODE_RANK \
     PET_NPROC_PER_NODE",
];
/// Letters with marks, and what stands for them.
const LETTERS: [(&str, &str); 8] = [
    ("àáâãäå", "a"),
    ("ç", "c"),
    ("èéêë", "e"),
    ("ìíîï", "i"),
    ("ñ", "n"),
    ("òóôõöø", "o"),
    ("ùúûüµμ", "u"),
    ("ß", "ss"),
];

/// The variable for the column with this heading and position.
pub(super) fn name(heading: &str, column: usize) -> String {
    let plain: String = heading
        .chars()
        .take(NAME_BYTES_MAX)
        .map(without_mark)
        .collect();
    let words = plain.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let mut name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("_");
    if name.trim_matches('_').is_empty() {
        return format!("{PREFIX}{}", super::letters(column));
    }
    let is_reserved = RESERVED
        .iter()
        .flat_map(|group| group.split(' '))
        .any(|reserved| match reserved.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == reserved,
        });
    if is_reserved || name.starts_with(char::is_numeric) {
        name.insert_str(0, PREFIX);
    }
    name.truncate(NAME_BYTES_MAX);
    name
}

fn without_mark(letter: char) -> String {
    let lower = letter.to_lowercase().next().unwrap_or(letter);
    match LETTERS.iter().find(|(marked, _)| marked.contains(lower)) {
        Some((_, plain)) if letter.is_uppercase() => plain.to_uppercase(),
        Some((_, plain)) => (*plain).into(),
        // macOS writes the mark as a character of its own.
        None if ('\u{300}'..='\u{36f}').contains(&letter) => String::new(),
        None => letter.into(),
    }
}
