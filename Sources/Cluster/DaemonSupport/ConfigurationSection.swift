import Base
import Keys
import RPC

/// A configuration file, or a table in it, with typed getters for its settings.
///
/// A key without a default is required. Each getter marks its key as read.
public protocol ConfigurationSection {
  var scope: ConfigurationScope { get }
}

extension ConfigurationSection {
  /// The keys of the table, sorted. Use them for tables whose keys the operator chooses.
  public var keys: [String] { scope.values.keys.sorted() }

  public func has(_ key: String) -> Bool { scope.values[key] != nil }

  public func string(
    _ key: String, default fallback: String? = nil
  ) throws(ConfigurationError) -> String {
    let text = try required(key, optionalString(key) ?? fallback)
    guard !text.isEmpty else { throw invalid(key, "is empty") }
    return text
  }

  public func optionalString(_ key: String) throws(ConfigurationError) -> String? {
    guard let value = scope.take(key) else { return nil }
    guard case .string(let text) = value else { throw wrongType(key, "a text in quotes", value) }
    return text
  }

  /// Reads the integer setting named `key`, and throws if it is outside `range`. If the setting is
  /// absent, returns `fallback`, or throws if that is nil.
  public func integer(
    _ key: String, default fallback: Int? = nil, in range: ClosedRange<Int> = 0...Int.max
  ) throws(ConfigurationError) -> Int {
    var given = fallback
    if let value = scope.take(key) {
      guard case .integer(let number) = value else { throw wrongType(key, "an integer", value) }
      given = number
    }
    let number = try required(key, given)
    guard range.contains(number) else {
      let bounds =
        range.upperBound == Int.max
        ? "at least \(range.lowerBound)" : "\(range.lowerBound) to \(range.upperBound)"
      throw invalid(key, "is \(number); allowed is \(bounds)")
    }
    return number
  }

  public func boolean(
    _ key: String, default fallback: Bool? = nil
  ) throws(ConfigurationError) -> Bool {
    var given = fallback
    if let value = scope.take(key) {
      guard case .boolean(let flag) = value else { throw wrongType(key, "true or false", value) }
      given = flag
    }
    return try required(key, given)
  }

  /// Reads a setting that is a network address, "host:port".
  public func address(_ key: String) throws(ConfigurationError) -> Address {
    try required(key, optionalAddress(key))
  }

  public func optionalAddress(_ key: String) throws(ConfigurationError) -> Address? {
    guard let text = try optionalString(key) else { return nil }
    guard let address = Address(text) else {
      throw invalid(key, "is '\(text)', which is not \"host:port\"")
    }
    return address
  }

  /// Reads the origin of a web server, such as "https://cases.example", without a last slash.
  public func optionalOrigin(_ key: String) throws(ConfigurationError) -> String? {
    guard let text = try optionalString(key)?.lowercased() else { return nil }
    let origin = text.hasSuffix("/") ? String(text.dropLast()) : text
    let host = ["http://", "https://"].first(where: origin.hasPrefix).map {
      origin.dropFirst($0.count)
    }
    guard let host, (1...200).contains(host.count),
      host.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || ".-:[]".contains($0)) })
    else { throw invalid(key, "is '\(text)', which is not \"https://host:port\" without a path") }
    return origin
  }

  /// Reads a required setting that is a node's name: "SITE/NAME", or only "NAME" for a node of the
  /// cluster's main site.
  public func nodeName(_ key: String) throws(ConfigurationError) -> String {
    try required(key, optionalNodeName(key))
  }

  public func optionalNodeName(_ key: String) throws(ConfigurationError) -> String? {
    guard let text = try optionalString(key) else { return nil }
    guard Identity.isNodeName(text) else {
      throw invalid(key, "is '\(text)'; \(Identity.nodeNameRule)")
    }
    return text
  }

  /// Reads a name such as that of a cluster: 1 to 63 of a-z, 0-9 and hyphens.
  public func name(_ key: String) throws(ConfigurationError) -> String {
    try required(key, optionalName(key))
  }

  public func optionalName(_ key: String) throws(ConfigurationError) -> String? {
    guard let text = try optionalString(key) else { return nil }
    guard Identity.isName(text) else {
      throw invalid(
        key, "is '\(text)'; a name is 1 to 63 of a-z, 0-9 and hyphens, no hyphen at its ends")
    }
    return text
  }

  public func strings(_ key: String) throws(ConfigurationError) -> [String] {
    let value = try required(key, scope.take(key))
    guard case .array(let elements) = value else { throw wrongType(key, "a list of texts", value) }
    return try elements.map { element throws(ConfigurationError) in
      guard case .string(let text) = element else {
        throw wrongType(key, "a list of texts", element)
      }
      return text
    }
  }

  /// Reads the addresses of daemons that can replace each other, in order of preference. The
  /// setting named `key` has an address or a list of them. The optional setting named `key` +
  /// "_node" has a node name for each address.
  public func daemons(_ key: String) throws(ConfigurationError) -> [ServiceClient.Endpoint] {
    let nodeKey = key + "_node"
    let addresses = try oneOrMore(key)
    let names = try oneOrMore(nodeKey)
    guard names.isEmpty || names.count == addresses.count else {
      throw invalid(nodeKey, "must have one name for each address of \(key)")
    }
    if let name = names.first(where: { !Identity.isNodeName($0) }) {
      throw invalid(nodeKey, "is '\(name)'; \(Identity.nodeNameRule)")
    }
    return try addresses.indices.map { place throws(ConfigurationError) in
      guard let address = Address(addresses[place]) else {
        throw invalid(key, "is '\(addresses[place])', which is not \"host:port\"")
      }
      return ServiceClient.Endpoint(address, node: names.isEmpty ? nil : names[place])
    }
  }

  private func oneOrMore(_ key: String) throws(ConfigurationError) -> [String] {
    guard case .array = scope.values[key] else { return try optionalString(key).map { [$0] } ?? [] }
    let texts = try strings(key)
    guard !texts.isEmpty else { throw invalid(key, "is empty") }
    return texts
  }

  /// Reads a setting that is a list of distinct names, each of 1 to 63 of a-z, 0-9 and hyphens. The
  /// number of names must be in `counts`. If the setting is absent, returns `fallback`, or throws
  /// if that is nil.
  public func names(
    _ key: String, default fallback: [String]? = nil, in counts: ClosedRange<Int>
  ) throws(ConfigurationError) -> [String] {
    guard scope.take(key) != nil else { return try required(key, fallback) }
    var names: [String] = []
    for name in try strings(key) {
      guard Identity.isName(name), !names.contains(name) else {
        throw invalid(
          key, "has '\(name)'; it takes different names of 1 to 63 of a-z, 0-9 and hyphens")
      }
      names.append(name)
    }
    guard counts.contains(names.count) else {
      throw invalid(
        key, "has \(names.count) names; allowed is \(counts.lowerBound) to \(counts.upperBound)")
    }
    return names
  }

  /// Reads a setting that is a path. The path must be absolute, because daemons and people start in
  /// different folders.
  public func absolutePath(_ key: String) throws(ConfigurationError) -> String {
    try required(key, optionalAbsolutePath(key))
  }

  public func optionalAbsolutePath(_ key: String) throws(ConfigurationError) -> String? {
    guard let text = try optionalString(key) else { return nil }
    guard text.utf8.first == UInt8(ascii: "/") else {
      throw invalid(key, "is '\(text)'; the path must begin with /")
    }
    return text
  }

  /// Reads a setting that is an absolute path, or a table with such a path as its `default`. The
  /// operator chooses the table's other keys. Each has an absolute path, or a list of them.
  public func pathOrTable(_ key: String) throws(ConfigurationError) -> (
    path: String?, others: [String: [String]]
  ) {
    guard case .table = scope.values[key] else { return (try optionalAbsolutePath(key), [:]) }
    let table = try table(key)
    let defaultKey = "default"
    var paths: [String: [String]] = [:]
    for name in table.scope.values.keys.sorted() where name != defaultKey {
      paths[name] = try table.oneOrMore(name)
      if let path = paths[name]?.first(where: { !$0.hasPrefix("/") }) {
        throw table.invalid(name, "has '\(path)'; the path must begin with /")
      }
    }
    return (try table.absolutePath(defaultKey), paths)
  }

  /// Reads the source of the seal key of a master, an owner or a user: one of the settings of
  /// ``sealKey()``, or else the service's credential `seal-key`. Returns nil if there is none.
  public func optionalSealKey() throws(ConfigurationError) -> SealKeySource? {
    if has("seal_key_file") || has("seal_key_command") { return try sealKey() }
    return ServiceCredentials().path(of: "seal-key").map { .file($0) }
  }

  /// Reads the source of the daemon's seal key, which encrypts its other keys on disk: a program
  /// (`seal_key_command`) or a file (`seal_key_file`).
  public func sealKey() throws(ConfigurationError) -> SealKeySource {
    let file = "seal_key_file"
    let command = "seal_key_command"
    guard has(command) else { return .file(try required(file, optionalAbsolutePath(file))) }
    guard !has(file) else { throw invalid(command, "contradicts \(file): delete one of them") }
    let words = try strings(command)
    guard words.first?.hasPrefix("/") == true else {
      throw invalid(command, "must begin with the absolute path of a program")
    }
    return .command(words)
  }

  /// Reads this table, usually `[bucket]`, as the settings of an S3 bucket. `defaultPrefix` is the
  /// prefix of the object names in the bucket if the table has no setting `prefix`.
  public func bucket(defaultPrefix: String) throws(ConfigurationError) -> BucketSettings {
    func isPlain(_ text: some StringProtocol, _ others: String) -> Bool {
      text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber) || others.contains($0) }
    }
    var url = try string("url")
    if url.hasSuffix("/") { url.removeLast() }
    let parts = url.split(separator: "/", omittingEmptySubsequences: false)
    guard (3...4).contains(parts.count), ["https:", "http:"].contains(parts[0]), parts[1].isEmpty,
      parts[2...].allSatisfy({ !$0.isEmpty && isPlain($0, "._-:[]") })
    else { throw invalid("url", "is neither \"https://HOST/BUCKET\" nor \"https://BUCKET.HOST\"") }
    let prefix = try string("prefix", default: defaultPrefix)
    guard prefix.count <= 200,
      prefix.split(separator: "/", omittingEmptySubsequences: false).allSatisfy({
        !$0.isEmpty && isPlain($0, "_-")
      })
    else { throw invalid("prefix", "may have letters, digits, _ and -, and / between them") }
    var settings = BucketSettings(
      url: url, prefix: prefix, region: try optionalName("region") ?? "us-east-1")
    settings.credentialsFile = try optionalAbsolutePath("credentials_file")
    settings.authorityFile = try optionalAbsolutePath("authority_file")
    return settings
  }

  /// Reads a setting whose value must be the raw value of a case of `Choice`.
  public func choice<Choice: RawRepresentable & CaseIterable>(
    _ key: String, default fallback: Choice? = nil
  ) throws(ConfigurationError) -> Choice where Choice.RawValue == String {
    guard let text = try optionalString(key) else { return try required(key, fallback) }
    guard let choice = Choice(rawValue: text) else {
      let words = Choice.allCases.map(\.rawValue).joined(separator: ", ")
      throw invalid(key, "is '\(text)'; allowed is one of \(words)")
    }
    return choice
  }

  /// Returns the table `[key]`. If it does not exist, the result is empty, so that its settings
  /// have their defaults.
  public func table(_ key: String) throws(ConfigurationError) -> ConfigurationTable {
    guard let value = scope.take(key) else {
      return ConfigurationTable(scope: scope.inner(key, [:]))
    }
    guard case .table(let table) = value else { throw wrongType(key, "a table, [\(key)]", value) }
    return ConfigurationTable(scope: scope.inner(key, table))
  }

  /// Reads the tables `[[masters]]`, each of which has `node` and `address`. The result may be
  /// empty.
  public func masters() throws(ConfigurationError) -> [ServiceClient.Endpoint] {
    var masters: [ServiceClient.Endpoint] = []
    for table in try tables("masters") {
      let node = try table.nodeName("node")
      guard !masters.contains(where: { $0.node == node }) else {
        throw invalid("masters", "names node '\(node)' twice")
      }
      masters.append(.init(try table.address("address"), node: node))
    }
    return masters
  }

  /// Returns the tables of `[[key]]`. The result is empty if there are none.
  public func tables(_ key: String) throws(ConfigurationError) -> [ConfigurationTable] {
    guard let value = scope.take(key) else { return [] }
    guard case .array(let elements) = value else {
      throw wrongType(key, "a list of tables, [[\(key)]]", value)
    }
    var tables: [ConfigurationTable] = []
    for (index, element) in elements.enumerated() {
      guard case .table(let table) = element else {
        throw wrongType("\(key)[\(index)]", "a table, [[\(key)]]", element)
      }
      tables.append(ConfigurationTable(scope: scope.inner("\(key)[\(index)]", table)))
    }
    return tables
  }

  /// Makes the error for a setting with an invalid value. `reason` follows the key in the message.
  public func invalid(_ key: String, _ reason: String) -> ConfigurationError {
    .invalid(
      path: scope.path, key: scope.prefix + key, line: scope.record.line(of: key), reason: reason)
  }

  private func wrongType(
    _ key: String, _ wanted: String, _ found: ConfigurationValue
  ) -> ConfigurationError {
    .wrongType(
      path: scope.path, key: scope.prefix + key, line: scope.record.line(of: key),
      wanted: wanted, found: found.typeName)
  }

  private func required<Value>(_ key: String, _ value: Value?) throws(ConfigurationError) -> Value {
    guard let value else { throw .missing(path: scope.path, key: scope.prefix + key) }
    return value
  }
}
