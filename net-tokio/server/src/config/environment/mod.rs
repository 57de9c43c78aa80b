//! Maps environment variables to properties, as the images of Apache Kafka do.

mod credentials;
mod jaas_file;
mod older_images;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use verdict_core::metadata::CLUSTER_ID_CONFIG;

/// The `KAFKA_` variables that configure the JVM, the scripts of an image or a client, and the prefixes
/// of such variables.
const NOT_PROPERTIES: [&str; 21] = [
    "BOOTSTRAP_SERVERS",
    "CONTROLLER_PASSWORD",
    "CONTROLLER_USER",
    "DEBUG",
    "ENABLE_KRAFT",
    "EXTRA_FLAGS",
    "GC_LOG_OPTS",
    "HEAP_OPTS",
    "HOME",
    "INITIAL_CONTROLLERS",
    "JMX",
    "JVM_PERFORMANCE_OPTS",
    "LOG4J",
    "MOUNTED_CONF_DIR",
    "PORT",
    "SERVICE",
    "SKIP_KRAFT_STORAGE_INIT",
    "TOOLS_LOG4J_LOGLEVEL",
    "VERSION",
    "VOLUME_DIR",
    "ZOOKEEPER_PROTOCOL",
];

/// The value of `log.dirs` in Verdict's image.
const IMAGE_DATA_DIR: &str = "data";

/// The directories on which compose files for the other images mount a volume, each with the data
/// directory in it.
const VOLUMES: [(&str, &str); 6] = [
    ("var/lib/kafka/data", "var/lib/kafka/data"),
    ("bitnami/kafka/data", "bitnami/kafka/data"),
    ("bitnami/kafka", "bitnami/kafka/data"),
    ("bitnami", "bitnami/kafka/data"),
    ("kafka/data", "kafka/data"),
    ("kafka", "kafka/data"),
];

/// The directories in which the apache/kafka and Bitnami images look for configuration files.
const CONFIG_DIRS: [&str; 3] =
    ["mnt/shared/config", "bitnami/kafka/config", "opt/bitnami/kafka/config"];

/// The environment variables of a container, and its file system.
#[derive(Clone, Debug)]
pub struct ContainerEnvironment {
    variables: BTreeMap<String, String>,
    root: PathBuf,
    /// The properties from the command line, which take precedence over the variables.
    overrides: BTreeMap<String, String>,
}

/// The value of a property, and the variable that it comes from.
#[derive(Debug)]
pub(super) struct VariableValue {
    pub(super) variable: String,
    pub(super) value: String,
}

/// The properties that the environment defines.
#[derive(Debug, Default)]
pub(super) struct MappedEnvironment {
    pub(super) properties: BTreeMap<String, VariableValue>,
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The state while variables are mapped.
struct Mapper<'a> {
    root: &'a Path,
    /// The variables that no rule has taken yet.
    variables: BTreeMap<String, String>,
    /// The properties from the file.
    base: BTreeMap<String, String>,
    overrides: &'a BTreeMap<String, String>,
    mapped: MappedEnvironment,
}

impl ContainerEnvironment {
    /// Reads the environment of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let variables =
            std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
        Self { variables, root: PathBuf::from("/"), overrides: BTreeMap::new() }
    }

    /// Sets the `KEY=VALUE` overrides that will be applied afterwards, so that the credentials in
    /// the environment also reach the listeners and mechanisms that these define.
    #[must_use]
    pub fn with_overrides(mut self, settings: &[String]) -> Self {
        for setting in settings {
            let (name, value) = verdict_core::config::split(setting);
            self.overrides.insert(name.to_owned(), value.to_owned());
        }
        self
    }

    /// Returns the warning for a broker that does not read the environment, if that has security settings.
    #[must_use]
    pub fn unused_security_warning(&self) -> Option<String> {
        const WORDS: [&str; 9] =
            ["ACL", "AUTHORIZER", "JAAS", "PASSWORDS", "SASL", "SECURITY", "SSL", "TLS", "USERS"];
        let concerns_security = |(name, value): &(&String, &String)| {
            name.starts_with("KAFKA_")
                && (name.split('_').any(|word| WORDS.contains(&word))
                    || value.contains(jaas_file::PATH_PROPERTY))
        };
        let unused: Vec<&str> =
            self.variables.iter().filter(concerns_security).map(|(name, _)| &**name).collect();
        (!unused.is_empty()).then(|| {
            format!(
                "SECURITY SETTINGS IGNORED: the broker reads {} only with --config-from-env",
                unused.join(", ")
            )
        })
    }

    /// Returns the properties file that is mounted where another image would read it.
    pub(super) fn mounted_properties(&self) -> Option<PathBuf> {
        mounted_file(&self.root, "server.properties")
    }

    /// Returns whether a directory that the image selects by default is in use.
    pub(super) fn has_data(&self) -> bool {
        let mut dirs = VOLUMES.iter().map(|(_, dir)| *dir).chain([IMAGE_DATA_DIR]);
        dirs.any(|dir| self.root.join(dir).join("journal-0").exists())
    }

    /// Maps the variables. `base` has the properties that they override.
    pub(super) fn map(&self, base: BTreeMap<String, String>) -> MappedEnvironment {
        let mut mapper = Mapper {
            root: &self.root,
            variables: self.variables.clone(),
            base,
            overrides: &self.overrides,
            mapped: MappedEnvironment::default(),
        };
        let conventions = mapper.take_convention_variables();
        for variable in ["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"] {
            if let Some(id) = mapper.variables.remove(variable).filter(|id| !id.is_empty()) {
                mapper.set(CLUSTER_ID_CONFIG, variable, id);
            }
        }
        let later = mapper.take_variables_of_older_images();
        mapper.map_properties();
        mapper.derive_listeners();
        mapper.map_variables_of_older_images(later);
        mapper.map_credentials(&conventions);
        mapper.use_mounted_volume();
        mapper.mapped
    }
}

impl Mapper<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let mapped = self.mapped.properties.get(name).map(|it| &it.value);
        self.overrides
            .get(name)
            .or(mapped)
            .or_else(|| self.base.get(name))
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    }

    fn set(&mut self, name: &str, variable: &str, value: impl Into<String>) {
        let value = VariableValue { variable: variable.to_owned(), value: value.into() };
        self.mapped.properties.insert(name.to_owned(), value);
    }

    fn set_default(&mut self, name: &str, variable: &str, value: impl Into<String>) {
        if self.get(name).is_none() {
            self.set(name, variable, value);
        }
    }

    /// Maps `KAFKA_A_B` and `KAFKA_CFG_A_B` to `a.b`. The second form takes precedence.
    fn map_properties(&mut self) {
        let variables = std::mem::take(&mut self.variables);
        let (bitnami, others): (Vec<_>, Vec<_>) =
            variables.iter().partition(|(name, _)| name.starts_with("KAFKA_CFG_"));
        for (variable, value) in others.into_iter().chain(bitnami) {
            let name = variable.strip_prefix("KAFKA_CFG_").or_else(|| {
                variable.strip_prefix("KAFKA_").filter(|name| is_property(name, &variables))
            });
            if let Some(name) = name {
                match unescape(value) {
                    Some(value) => self.set(&property_name(name), variable, value),
                    None => self.mapped.errors.push(format!(
                        "{variable}: \\u must be followed by four hexadecimal digits"
                    )),
                }
            }
        }
    }

    /// Listens on all interfaces for each advertised listener, unless the environment sets `listeners`.
    fn derive_listeners(&mut self) {
        let mapped = &self.mapped.properties;
        let advertised =
            mapped.get("advertised.listeners").filter(|_| !mapped.contains_key("listeners"));
        // The Bitnami image does not derive them.
        let Some(advertised) = advertised.filter(|it| !it.variable.starts_with("KAFKA_CFG_"))
        else {
            return;
        };
        let on_all_interfaces = |entry: &str| {
            let (name, address) = entry.trim().split_once("://")?;
            Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
        };
        // The broker reports an invalid entry when it reads advertised.listeners.
        let listeners: Vec<String> =
            advertised.value.split(',').filter_map(on_all_interfaces).collect();
        self.set("listeners", &advertised.variable.clone(), listeners.join(","));
    }

    /// Stores the data on a volume that is mounted where another image expects it. The data would
    /// otherwise be lost with the container.
    fn use_mounted_volume(&mut self) {
        let is_image_default = self
            .get("log.dirs")
            .is_none_or(|dir| Path::new(dir) == Path::new("/").join(IMAGE_DATA_DIR));
        if !is_image_default || self.mapped.properties.contains_key("log.dirs") {
            return;
        }
        if let Some(VariableValue { variable, value }) = self.mapped.properties.remove("log.dir") {
            return self.set("log.dirs", &variable, value);
        }
        let mounts =
            std::fs::read_to_string(self.root.join("proc/self/mountinfo")).unwrap_or_default();
        let is_mounted = |dir: &str| {
            let is_listed = mounts.lines().any(|line| {
                line.split(' ').nth(4).and_then(|it| it.strip_prefix('/')) == Some(dir)
            });
            let device = |path: &Path| std::fs::metadata(path).map(|it| it.dev()).ok();
            let path = self.root.join(dir);
            is_listed
                || device(&path).is_some_and(|own| path.parent().and_then(device) != Some(own))
        };
        let has_data = has_entries(&self.root.join(IMAGE_DATA_DIR));
        // Anything may be mounted on /kafka, but the image that keeps its data there needs ZooKeeper.
        let is_meant = |volume: &str| volume != "kafka" || self.get("zookeeper.connect").is_some();
        let found = VOLUMES.iter().find(|(volume, _)| is_meant(volume) && is_mounted(volume));
        if let Some((volume, dir)) = found.filter(|_| !has_data) {
            let dir = self.root.join(dir).display().to_string();
            self.set("log.dirs", &format!("the volume at /{volume}"), dir);
        }
    }
}

fn mounted_file(root: &Path, name: &str) -> Option<PathBuf> {
    // A file that may exist is read, so that a lack of permission is reported.
    let dirs = CONFIG_DIRS.iter().map(|dir| root.join(dir)).filter(|dir| dir.is_dir());
    dirs.map(|dir| dir.join(name)).find(|path| path.try_exists().unwrap_or(true))
}

fn has_entries(dir: &Path) -> bool {
    dir.read_dir().is_ok_and(|mut names| names.next().is_some())
}

/// Reads a value as the other images do, which write it to a properties file.
fn unescape(value: &str) -> Option<String> {
    if !value.contains('\\') {
        return Some(value.to_owned());
    }
    let line = value.replace("\\\n", "").replace('\n', "\\n").replace('\r', "\\r");
    Some(verdict_core::config::load(&format!("name={line}")).into_iter().next()?.ok()?.value)
}

/// Returns whether `KAFKA_` followed by `name` is meant as a broker property.
fn is_property(name: &str, variables: &BTreeMap<String, String>) -> bool {
    let starts_with = |prefix: &str| {
        name.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
    };
    // Kubernetes defines X_SERVICE_HOST, X_SERVICE_PORT… and X_PORT… for every service named X.
    let mut services =
        variables.keys().filter_map(|it| it.strip_prefix("KAFKA_")?.strip_suffix("_SERVICE_HOST"));
    !NOT_PROPERTIES.iter().any(|prefix| starts_with(prefix))
        && !services.any(|service| {
            starts_with(&format!("{service}_SERVICE")) || starts_with(&format!("{service}_PORT"))
        })
}

/// Converts the rest of a variable name: `_` is a dot, `__` an underscore and `___` a hyphen.
fn property_name(name: &str) -> String {
    let name = name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
    if !name.starts_with("listener.name.") {
        return name;
    }
    // Compose files rarely escape these names, and no property could be meant otherwise.
    ["sasl_plaintext", "sasl_ssl", "scram-sha-256", "scram-sha-512"].iter().fold(
        name,
        |name, part| {
            name.replacen(&format!(".{}.", part.replace(['_', '-'], ".")), &format!(".{part}."), 1)
        },
    )
}
