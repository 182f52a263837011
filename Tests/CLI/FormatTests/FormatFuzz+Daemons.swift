import Base
import DaemonSupport
import Dicom
import DicomWeb
import Messages
import SiteMessages
import Words

@testable import Buckets
@testable import Inference
@testable import KeyControl
@testable import SegmentStore
@testable import WebServer

/// The formats that daemons and `restore` read from operators, clients, servers and slaves.
extension FormatFuzz {
  private static func string(_ seed: String, _ parse: @escaping (String) throws -> Any?) -> Format {
    text(seed) { bytes in
      guard let valid = String(validating: bytes, as: UTF8.self) else { return nil }
      return try parse(valid)
    }
  }

  private static func object(_ seed: String, _ parse: @escaping (JSONObject) throws -> Any?)
    -> Format
  {
    text(seed) { bytes in
      guard let parsed = JSONObject(parsing: bytes) else { return nil }
      return try parse(parsed)
    }
  }

  static func configurations() -> [Format] {
    let toml = """
      node = "north/mo-1"  # a comment
      owner = ["a:1", '[::1]:2']
      origin = "https://a.example/\\u00e4"
      limits = { bytes = 0x10, share = 1.5e3, on = true, since = 2024-03-05T08:30:00Z }
      [audit.export]
      path = '''/a'''
      [[masters]]
      "address" = "b:7"
      """
    return [
      string(toml) { content in
        // A file with a zero byte never reaches the parser.
        guard !content.utf8.contains(0) else { return nil }
        let file = try ConfigurationFile(path: "a.toml", text: content)
        readSettings(of: file)
        try? file.finish()
        return file.keys
      }
    ]
  }

  /// Reads each key as each type of setting.
  private static func readSettings(of section: any ConfigurationSection) {
    for key in section.keys {
      _ = try? section.integer(key)
      _ = try? section.boolean(key)
      _ = try? section.daemons(key)
      _ = try? section.optionalOrigin(key)
      _ = try? section.nodeName(key)
      _ = try? section.names(key, in: 0...9)
      if let table = try? section.table(key) { readSettings(of: table) }
      for table in (try? section.tables(key)) ?? [] { readSettings(of: table) }
    }
  }

  static func reports() -> [Format] {
    // The first line is also the query.
    let report = """
      clot or "left lung" -fracture
      Findings: No mass, e.g. in the left lung. Type B dissection, 3.5 cm.
      No evidence of:
      - fracture
      - thrombus
      Beurteilung: Kein Pleuraerguss, Pneumothorax ausgeschlossen.
      """
    let list = "[language]\nenglish\n[excludes]\nlacks, lacking\n[synonyms]\nclot = thrombus\n"
    func search(in text: String, with reader: WordReader) -> Any? {
      defer { reader.forgetTexts() }
      let line = String(text.prefix { $0 != "\n" })
      _ = reader.terms(descriptions: [line], reports: [text], names: line)
      _ = reader.query("", find: line)
      return reader.evidence(for: reader.query(line), descriptions: [line], reports: [text])
    }
    let builtIn = WordReader(WordLists.builtIn)
    return [
      string(report) { search(in: $0, with: builtIn) },
      string(list) { content in
        var lists = WordLists.builtIn
        try lists.add(content, named: "list")
        return search(in: report, with: WordReader(lists))
      },
    ]
  }

  static func requests() -> [Format] {
    let tags: [DicomTag] = [.studyDate, .studyTime, .patientName, .modality, .seriesNumber]
    let study = DataSet([
      .studyDate: "20260201", .studyTime: "0900", .patientName: "Meier^Anna", .modality: "CT",
      .seriesNumber: "4",
    ])
    return [
      text("--b\r\nContent-Type: application/dicom\r\n\r\nDICM\r\n--b--\r\n") { body in
        guard var reader = MultipartReader(boundary: "b") else { return nil }
        for piece in [body.prefix(body.count / 2), body.dropFirst(body.count / 2)] {
          reader.add(Array(piece))
          while try reader.next() != nil {}
        }
        try reader.finish()
        return reader
      },
      string(#"multipart/related; type="image/jpeg"; q=0.5, */*"#) { field in
        let parts: [MediaType] = MediaType.accepted(by: field).compactMap { $0.part }
        return parts
      },
      string("20260101-20260331\n08-1730\nm?ier^*\nCT,MR\n4") { query in
        var keys: [MatchingKey] = []
        for (tag, value) in zip(tags, query.split(separator: "\n")) {
          keys.append(try MatchingKey([tag], [String(value)]))
        }
        return try keys.checked(joinsTimes: true).match(study)
      },
    ]
  }

  /// The answers of a bucket and of an inference server.
  static func answers() -> [Format] {
    let listing = """
      <ListVersionsResult><IsTruncated>true</IsTruncated><NextKeyMarker>p/a</NextKeyMarker>
      <Version><Key>p/a</Key><VersionId>1</VersionId><Size>9</Size><IsLatest>true</IsLatest>
      </Version><DeleteMarker><Key>p/&amp;</Key></DeleteMarker></ListVersionsResult>
      """
    return [
      text(listing) { ListingPage($0, prefix: "p/") },
      object(#"{"name": "x", "datatype": "FP32", "shape": [-1, 3, 32, 32]}"#) {
        try InferenceInput($0)
      },
      object(#"{"outputs": [{"name": "y", "shape": [1, 2, 2], "data": [[1, 2], [3, 0.5]]}]}"#) {
        try InferenceOutput(named: "y", in: $0)
      },
    ]
  }

  /// A changed token fails at its signature, so the answer of UserInfo carries the claims.
  static func logins() -> [Format] {
    let token = """
      eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJpIiwiYXVkIjoiYyIsImV4cCI6OSwibm9uY2UiOiJuIiwic3ViIjoicyJ9.\
      LsfhbE1yXFYXr38p3WcWG2l_tjaaAuOliu6IstUBmO6cNkbDTJ5Y9c9H37rxCg4v2hqNMIdDFhFhouZ51pv_tA
      """
    let key: JSONObject = [
      "kty": .string("EC"), "crv": .string("P-256"),
      "x": .string("iGzsrXasLtFxrfVQ5B2QDxySHXpVtlE8qR_hQiBBECM"),
      "y": .string("mM-bgZvPRSBLKeCRsSrwJbHjCf7L1nu4wV3IsAG07tY"),
    ]
    let provider = IdentityProvider(issuer: "i", clientID: "c", rolesClaim: "a.b", readers: ["r"])
    func verify(_ given: String) throws -> IDToken {
      try IDToken(given, keys: [key], provider: provider, nonce: "n", at: .earliest)
    }
    return [
      string(token) { try verify($0) },
      object(#"{"sub": "s", "email": "a.b@c", "auth_time": 1, "a": {"b": ["r"]}}"#) { userInfo in
        var login = try verify(token)
        try login.add(userInfo: userInfo)
        try login.requireLogin(since: .earliest)
        return [login.name, login.title, "\(login.roles(by: provider).count)"]
      },
    ]
  }

  /// The recovery sheet, and the root that a slave returns.
  static func recovery() throws -> [Format] {
    let sheet = """
      1: 0101 4927 D41C C373
      2: 2357 5920 D256 A011
      3: 3248 6689 9AD6 E810
      4: 4B0F A423 F7AA 6C6A
      5: 6D87 6FDD 4750 49AF
      6: 4204 F3A4 2FE1 5769
      """
    let key = SealKey(secret: SecretBytes(Array(0..<32)))
    let contents = try KeyStoreContents(
      cluster: "a", at: Timestamp(milliseconds: 1_700_000_000_000))
    let root: Format = (
      KeyStoreFormat.seal(contents, sealKey: key, entropy: SystemEntropy()),
      { try KeyStoreFormat.open($0, sealKey: key, path: "root") }
    )
    return [text(sheet) { try RecoveryKey(sheets: [(name: "sheet", text: $0)]) }, root]
  }

  /// A slave can compute checksums, so all headers get correct ones. Each input begins with the
  /// fields of its file's header.
  static func segments() -> [Format] {
    let store = StoreIdentifier(Array(0..<16))
    var entries = HintBuilder()
    entries.add(.value, [7], sequence: 1, offsetBytes: 64, payloadSizeBytes: 1)
    let hint = HintFile(
      segmentIdentifier: 1, store: store, segmentSizeBytes: 98, segmentGeneration: 0,
      nextSequence: 2, entries: entries.bytes)
    var segment = SegmentHeader(segmentIdentifier: 1, store: store, firstSequence: 1).encoded()
    segment = Array(segment[16..<60]) + RecordHeader.magic
    segment += [RecordHeader.version, RecordKind.value.rawValue, 1, 0]
    segment += littleEndian(UInt64(1))
    for field in [1, Checksum.crc32c([UInt8(9)]), 64, 0] as [UInt32] {
      segment += littleEndian(field)
    }
    segment += [7, 9]
    let hintSeed: [UInt8] = Array(hint.encoded()[16..<60]) + hint.entries
    return [(segment, { try scanSegment($0) }), (hintSeed, { readHints($0) })]
  }

  private static func withHeader(_ input: [UInt8], magic: [UInt8]) -> [UInt8] {
    FileBlock.encode(magic: magic, fields: Array(input.prefix(44))) + Array(input.dropFirst(44))
  }

  private static func readHints(_ input: [UInt8]) -> Any? {
    let file = withHeader(input, magic: HintFile.magic)
    let checksum = littleEndian(Checksum.crc32c(file))
    guard case .valid(let hint) = HintFile.decode(file + checksum) else { return nil }
    var count = 0
    hint.visit { _ in count += 1 }
    return count > 0 ? hint : nil
  }

  private static func scanSegment(_ input: [UInt8]) throws -> Any? {
    var file = withHeader(input, magic: SegmentHeader.magic)
    guard case .valid(let header) = SegmentHeader.decode(Array(file[..<64])) else { return nil }
    let binding = RecordBinding(store: header.store, segmentIdentifier: header.segmentIdentifier)
    var start = SegmentHeader.sizeBytes
    while start + RecordHeader.sizeBytes <= file.count {
      let end = start + RecordHeader.sizeBytes + Int(file[start + 6])
      guard end <= file.count else { break }
      var covered = header.store.bytes + littleEndian(header.segmentIdentifier)
      covered += littleEndian(UInt64(start))
      covered += file[start..<start + 28]
      covered += file[start + 32..<end]
      file.replaceSubrange(start + 28..<start + 32, with: littleEndian(Checksum.crc32c(covered)))
      let payloadBytes: UInt32 = integer(file[start + 16..<start + 20])
      start = end + Int(payloadBytes)
    }
    let window = SegmentWindow(
      file: BytesFile(file), sizeBytes: UInt64(file.count), capacityBytes: 4096)
    var scanner = SegmentScanner(window: window, binding: binding, path: "segment")
    var hasRecord = false
    while let item = try scanner.next(collectingPayload: true) {
      if case .record = item { hasRecord = true }
    }
    return hasRecord ? header : nil
  }
}
