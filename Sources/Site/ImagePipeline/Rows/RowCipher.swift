import Base
import Cases
import ImageCipher
import Keys
import Messages
import SiteRules

/// A version of a row in plain text.
public struct PlainRow: Sendable {
  public let name: RowName
  /// The row's version, from 1, or 0 for a row that does not exist.
  public var version: UInt32 = 0
  /// The command that has written this version, or nil for a row that does not exist.
  public var command: CommandID?
  public var facts = RowFacts()
  public var content = RowContent()
  /// The key from which all other keys of an object are derived, and which only the object's site
  /// gets. Invariant: the row of an object has this key, and no other row has one.
  public var objectKey: SecretBytes?
  /// The collection for which the gate has admitted the row's object, now or for the stored
  /// version. The object's keys are sealed for no other collection.
  fileprivate var permittedCollection = ""
  /// In a row of labels: the tokens of long reports that are kept apart from its subject. A typed
  /// row cannot refer to them, so masters would drop their texts.
  package var keptReferences: [[UInt8]] = []

  /// Creates a row that has not been stored yet, with version 0.
  public init(_ name: RowName) { self.name = name }

  /// Puts the object of this row into a collection, whose key then opens its shared form.
  package mutating func share(in collection: String, _: Permit) {
    facts.collection = collection
    permittedCollection = collection
  }

  /// Gives the object of this row the collection of `former`, whose files it takes over.
  package mutating func share(like former: PlainRow) {
    facts.collection = former.facts.collection
    permittedCollection = former.permittedCollection
  }

  /// The tokens of all long reports that a row of labels keeps stored.
  package var labelReferences: [[UInt8]] {
    Set(content.labels.references + keptReferences).sorted { $0.lexicographicallyPrecedes($1) }
  }

  /// Returns the next version of the row, with its present values, as written by `command` now.
  public func next(by command: Command) -> PlainRow {
    var row = self
    row.version &+= 1
    row.command = command.id
    if name.kind == .labels { row.facts.references = labelReferences }
    row.content.person = command.person
    row.content.action = command.action
    row.content.writtenAtMilliseconds = Runtime.clock.wallMilliseconds()
    return row
  }
}

extension PlainRow {
  /// One action of a person or a gateway that changes rows, such as setting labels. Each row that
  /// it writes records its id, so that all its changes can be undone together, even if they took
  /// many commits.
  public struct Command: Sendable {
    public let id: CommandID
    public let person: String
    public let action: RowAction

    /// Creates a command for an action of the given person.
    ///
    /// - Parameter id: the id that a client has chosen. If nil, a random one is used.
    public init(_ action: RowAction, by person: String, id: CommandID? = nil) {
      self.id = CommandID(marking: id?.bytes ?? Runtime.entropy.bytes(CommandID.byteCount))
      self.person = person
      self.action = action
    }
  }
}

/// Encrypts and decrypts the rows of one site (docs/formats/rows.md).
///
/// A row has an encrypted part for its own site, and may have a second one for other sites. Both
/// parts authenticate the row's site, name, version and command, and the fields that masters can
/// read. So a master can neither exchange rows nor pass an old version off as a newer one.
public struct RowCipher: Sendable {
  private let site: String
  private let keys: KeyRing

  public init(site: String, keys: KeyRing) {
    self.site = site
    self.keys = keys
  }

  /// Encrypts rows under the current keys, and returns the request with which the masters commit
  /// them.
  ///
  /// Most kinds of rows also need the secret from which the site derives its ids. A daemon without
  /// it can encrypt only the rows of consents, lists, settings and data sets.
  public func commit(of rows: [PlainRow]) throws(PipelineError) -> RowCommit {
    let naming = try? SiteNaming(site: site, keys: keys)
    var commit = RowCommit(commitID: Runtime.entropy.bytes(16))
    for row in rows { commit.rows.append(try seal(row, naming)) }
    commit.keys = Set(commit.rows.flatMap { $0.keys(at: site) }).map {
      KnownKey($0, fingerprint: keys.fingerprint($0.name, version: $0.version) ?? [])
    }
    return commit
  }

  /// Returns an upper bound for the bytes that the row takes, once encrypted, in a request to
  /// commit it.
  public static func maximumBytes(of row: PlainRow) -> Int {
    let hasDiagnosis = row.content.labels[Label.diagnosis] != nil
    let shared = hasDiagnosis ? row.content.sharedLabelBytes - 96 : row.content.sharedValue.count
    return paddedBytes(of: row) + row.facts.encodedByteCount + shared + 372
  }

  /// Decrypts and verifies a row of this daemon's own site.
  public func open(_ row: SealedRow) throws(PipelineError) -> PlainRow {
    let text = try openOwn(row)
    var plain = PlainRow(row.name)
    plain.version = row.version
    plain.command = CommandID(row.command)
    plain.facts = row.facts ?? RowFacts()
    plain.content = text.message
    plain.objectKey = text.keys.first
    plain.permittedCollection = plain.facts.collection
    if row.kind == .labels, !plain.facts.references.isEmpty {
      let own = plain.content.labels.references
      plain.keptReferences = plain.facts.references.filter { !own.contains($0) }
    }
    return plain
  }

  /// Returns the label key of the series from the row of an own object. A user's daemon cannot
  /// derive it.
  func seriesKey(in row: SealedRow) throws(PipelineError) -> SecretBytes {
    try openOwn(row).keys[1]
  }

  private func openOwn(_ row: SealedRow) throws(PipelineError) -> PaddedText<RowContent> {
    try open(
      row.sealed, of: row, under: key(of: CollectionName(site: site), for: row.sealed),
      hasKeyVersion: true, keyCount: row.kind == .object ? 2 : 0)
  }

  /// Opens the row of another site's object.
  func openShare(_ row: SealedRow) throws(PipelineError) -> (
    object: SecretBytes, series: SecretBytes
  ) {
    let collection = CollectionName(site: site, stated: row.facts?.collection ?? "")
    let text: PaddedText<SharedContent> = try open(
      row.shared, of: row, under: key(of: collection, for: row.shared), hasKeyVersion: true,
      keyCount: 2)
    return (text.keys[0], text.keys[1])
  }

  /// Opens another site's series, study or labels. A series has the key of its study.
  func openShared(_ row: SealedRow, under key: SecretBytes) throws(PipelineError)
    -> PaddedText<SharedContent>
  {
    try open(
      row.shared, of: row, under: key, hasKeyVersion: false, keyCount: row.kind == .series ? 1 : 0)
  }

  private func seal(_ plain: PlainRow, _ naming: SiteNaming?) throws(PipelineError) -> SealedRow {
    var row = SealedRow(
      kind: plain.name.kind, id: plain.name.id, version: plain.version,
      command: plain.command?.bytes ?? [],
      facts: plain.facts)
    let additional = additional(of: row)
    let own = try current(CollectionName(site: site))
    let keys = plain.objectKey.map { [$0, naming?.labelKey(of: plain.facts.parent)] } ?? []
    row.sealed = PaddedText(plain.content, keys: keys.compactMap { $0 }).sealed(
      to: Self.paddedBytes(of: plain), under: own.key, version: own.version, additional)
    if [.consent, .list, .setting].contains(row.kind) || DatasetRows.isName(row.name) {
      return row
    }
    guard let naming else { throw .keyMissing(.identity(of: site), version: 0) }
    row.shared = try sharedPart(of: plain, naming, additional)
    return row
  }

  /// Seals the part of a row for other sites. The keys form a chain from the collection through
  /// object and series to the study.
  private func sharedPart(of row: PlainRow, _ naming: SiteNaming, _ additional: [UInt8])
    throws(PipelineError) -> [UInt8]
  {
    let parent = row.facts.parent
    if let objectKey = row.objectKey {
      if row.facts.collection.isEmpty { return [] }
      guard row.facts.collection == row.permittedCollection else {
        throw .malformedRecord("it has no permit for the collection '\(row.facts.collection)'")
      }
      let key = try current(CollectionName(site: site, name: row.facts.collection))
      let keys = [ObjectKeys(own: objectKey).shared, naming.labelKey(of: parent)]
      return PaddedText(SharedContent(), keys: keys)
        .sealed(to: 0, under: key.key, version: key.version, additional)
    }
    if row.name.kind == .typed {
      let content = SharedContent(value: row.content.sharedValue)
      guard !content.value.isEmpty, [.study, .series].contains(Subject(parent)?.level) else {
        return []
      }
      return PaddedText(content).sealed(
        to: content.encodedByteCount.roundedUp(to: 64), under: naming.labelKey(of: parent),
        additional)
    }
    let level = Subject(row.name.id)?.level
    if level == .patient { return [] }
    let key = naming.labelKey(of: level == .file ? parent : row.name.id)
    guard row.name.kind == .labels else {
      let keys = row.name.kind == .series ? [naming.labelKey(of: parent)] : []
      return PaddedText(SharedContent(), keys: keys).sealed(to: 0, under: key, additional)
    }
    return PaddedText(SharedContent(labels: row.content.sharedLabels))
      .sealed(to: row.content.sharedLabelBytes, under: key, additional)
  }

  /// Returns the size to which a row is padded. Values count in steps of 64 bytes, so that the
  /// choice of a word never decides about the size.
  private static func paddedBytes(of row: PlainRow) -> Int {
    var content = row.content
    let labels = exchange(&content.labels, with: [])
    content.namesPatient = true
    content.sharedDiagnoses?.positions = .max
    let needed = labels.reduce(content.encodedByteCount) {
      $0 + ($1.hasPlace ? 48 : 12) + $1.key.utf8.count + $1.value.utf8.count.roundedUp(to: 64)
        + $1.detailBytes
    }
    if row.name.kind == .typed { return needed.roundedUp(to: 128) }
    guard [.labels, .list].contains(row.name.kind) else { return needed.roundedUp(to: 32) }
    var size = 512
    while size < needed { size *= 2 }
    return size
  }

  private func open<Message>(
    _ sealed: [UInt8], of row: SealedRow, under key: SecretBytes, hasKeyVersion: Bool, keyCount: Int
  ) throws(PipelineError) -> PaddedText<Message> {
    let text = PaddedText<Message>(
      opening: sealed, under: key, hasKeyVersion: hasKeyVersion, keyCount: keyCount,
      additional(of: row))
    guard let text else { throw .sealBroken("the row '\(row.name)'") }
    return text
  }

  /// Returns the bytes that both seals authenticate. They are frozen (docs/formats/rows.md#seals).
  private func additional(of row: SealedRow) -> [UInt8] {
    let readable = SealedRow(
      kind: row.kind, id: row.id, version: row.version, command: row.command,
      facts: row.facts ?? RowFacts())
    return Array("SFMedIR/row/1 \(site) ".utf8) + readable.encoded()
  }

  private func current(_ collection: CollectionName) throws(PipelineError)
    -> (version: UInt32, key: SecretBytes)
  {
    guard let key = keys.current(.image(collection)) else {
      throw .keyMissing(.image(collection), version: 0)
    }
    return key
  }

  private func key(of collection: CollectionName, for sealed: [UInt8]) throws(PipelineError)
    -> SecretBytes
  {
    guard let version = UInt32(bigEndian: sealed, at: 1) else {
      throw .malformedRecord("a row lacks its seal")
    }
    guard let key = keys.key(.image(collection), version: version) else {
      throw .keyMissing(.image(collection), version: version)
    }
    return key
  }
}
