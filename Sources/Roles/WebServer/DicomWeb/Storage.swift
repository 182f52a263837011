import Base
import Dicom
import DicomWeb
import HTTP
import Messages
import RPC

/// STOW-RS (PS3.18, section 10.5). Each object is stored when it has arrived whole.
struct Storage {
  private let visit: Visit
  /// Small objects that may share a pack.
  private var batch: [Part] = []
  private var stored: [DataSet] = []
  private var failed: [DataSet] = []
  /// The last problem that more attempts may overcome, or that the person has with all objects.
  private var refusal: Problem?

  private static let type = "application/dicom"
  private static let batchBytes = 32 << 20
  private static let maximumParts = 100_000

  private init(visit: Visit) { self.visit = visit }

  static func run(_ visit: Visit) async throws -> HTTPResponse {
    _ = try visit.parameters(["collection", "accept"])
    try visit.requireJSON()
    let content = MediaType(visit.request.fields["content-type"] ?? "")
    guard content.name == "multipart/related", content.part?.includes(type) == true else {
      throw Problem(415, "The body must be multipart/related; type=\"\(type)\".")
    }
    guard let reader = MultipartReader(boundary: content.parameters["boundary"] ?? "") else {
      throw Problem(400, "The field Content-Type has no boundary.")
    }
    // The owner refuses a person without the role before the body arrives.
    _ = try await visit.site.call(ImageOwnerMethods.checkFiles, CheckFilesRequest())
    let size = visit.request.body.sizeBytes ?? .max
    let memory = try await visit.web.files.enter(
      sizeBytes: Int(min(size, UInt64(batchBytes + 2 * ObjectLimits.fileBytes))),
      for: visit.site.person)
    defer { memory.leave() }
    var storage = Storage(visit: visit)
    do { try await storage.receive(with: reader) } catch let defect as MultipartReader.Defect {
      let text = "The multipart body is broken: \(defect.rule)."
      guard !storage.stored.isEmpty else { throw Problem(400, text, advice: "Nothing was stored.") }
      for part in storage.batch { storage.fail(part, .cannotUnderstand, text) }
      storage.fail(Part(), .cannotUnderstand, text)
    }
    return try storage.response()
  }

  private mutating func receive(with reader: MultipartReader) async throws {
    var (reader, part) = (reader, Part())
    while let piece = try await visit.request.body.next() {
      reader.add(piece)
      while let event = try reader.next() {
        switch event {
        case .start(let type):
          guard stored.count + failed.count < Self.maximumParts else {
            throw MultipartReader.Defect(rule: "it has more than \(Self.maximumParts) parts")
          }
          part = Part(isDicom: type?.name ?? Self.type == Self.type)
        case .bytes(let bytes): try await part.append(bytes, spoolingIn: visit.web.stateDirectory)
        case .end: try await add(exchange(&part, with: Part()))
        }
      }
    }
    try reader.finish()
    guard stored.count + failed.count + batch.count > 0 else {
      throw MultipartReader.Defect(rule: "it has no part")
    }
    try await flush()
  }

  private mutating func add(_ arrived: Part) async throws {
    var part = arrived
    part.readUIDs()
    guard part.isDicom, !part.uids.contains("") else {
      return fail(part, .cannotUnderstand, "The part is no DICOM object with all its UIDs.")
    }
    guard visit.names.first ?? part.uids[0] == part.uids[0] else {
      return fail(part, .processing, "The object belongs to another study than the URL names.")
    }
    guard part.spool == nil else { return try await store(part) }
    batch.append(part)
    if batch.count == ObjectLimits.files
      || batch.reduce(0, { $0 + $1.bytes.count }) >= Self.batchBytes
    {
      try await flush()
    }
  }

  private var collection: String {
    visit.request.query.first { $0.name == "collection" }?.value ?? ""
  }

  /// The objects that the owner does not take into a pack go alone, and get their own errors.
  private mutating func flush() async throws {
    let parts = exchange(&batch, with: [])
    var packed: Set<Int> = []
    if parts.count > 1 {
      let header = StoreSeriesHeader(
        files: parts.map { SeriesFile(fileName: $0.fileName, fileBytes: $0.sizeBytes) },
        collection: collection)
      var rest = parts[...]
      try? await visit.site.send(ImageOwnerMethods.storeSeries, header) {
        rest.popFirst()?.bytes
      } _: {
        while let file = try await $0.receiveMessage() { packed.insert(Int(file.index)) }
      }
    }
    for (index, part) in parts.enumerated() {
      if packed.contains(index) { succeed(part) } else { try await store(part) }
    }
  }

  private mutating func store(_ part: Part) async throws {
    try Task.checkCancellation()
    // Each further object would wait as long.
    if let refusal, refusal.status == 503 { return fail(part, .outOfResources, refusal.detail) }
    let header = StoreImageHeader(
      fileName: part.fileName, fileBytes: part.sizeBytes, collection: collection, onlyIntact: true)
    var offset: UInt64 = 0
    do {
      let reply = try await visit.site.send(ImageOwnerMethods.storeImage, header) {
        let piece = try await part.piece(at: offset)
        offset += UInt64(piece?.count ?? 0)
        return piece
      } _: {
        try await $0.receiveOnly()
      }
      guard reply.dropped.isEmpty else {
        return fail(part, .processing, "Dropped: \(reply.dropped).")
      }
      succeed(part)
    } catch {
      let problem = Problem(error)
      if problem.endsRequest { refusal = problem }
      let failure: Failure =
        switch problem.reason {
        case .damagedObject, .notAnImage, .undecodableImage: .cannotUnderstand
        case .instanceConflict, .lossyCorrection: .duplicate
        default:
          problem.endsRequest || problem.reason == .quotaExceeded ? .outOfResources : .processing
        }
      fail(part, failure, problem.detail)
    }
  }

  // MARK: Results

  /// PS3.18, table I.2-2.
  private enum Failure: Int {
    case processing = 0x0110
    case duplicate = 0x0111
    case outOfResources = 0xA700
    case cannotUnderstand = 0xC000
  }

  private mutating func succeed(_ part: Part) {
    var item = part.reference
    item.set(.retrieveURL, visit.url(of: part.uids))
    stored.append(item)
  }

  private mutating func fail(_ part: Part, _ failure: Failure, _ reason: String) {
    var item = part.reference
    item.set(.failureReason, failure.rawValue)
    item.set(DicomTag(0x0040, 0xA160, .ut), reason)
    failed.append(item)
  }

  private func response() throws(Problem) -> HTTPResponse {
    if stored.isEmpty, let refusal { throw refusal }
    var set = DataSet([.retrieveURL: visit.names.isEmpty ? "" : visit.url(of: visit.names)])
    let isNamed: (DataSet) -> Bool = { $0.string(.referencedInstanceUID) != nil }
    let lists = [
      DicomTag.referencedInstances: stored, .failedInstances: failed.filter(isNamed),
      DicomTag(0x0008, 0x119A, .sq): failed.filter { !isNamed($0) },
    ]
    for (tag, items) in lists where !items.isEmpty { set.set(tag, items: items) }
    return HTTPResponse(
      status: failed.isEmpty ? 200 : stored.isEmpty ? 409 : 202, type: Visit.json,
      text: DicomJSON().object(set).line)
  }
}

/// An object of the request. The owner needs its size first, so a large one waits in a file
/// without a name.
private struct Part {
  var isDicom = true
  /// Of a spooled object only the first ones.
  private(set) var bytes: [UInt8] = []
  private(set) var spool: (any DiskFile)?
  private(set) var sizeBytes: UInt64 = 0
  /// Of study, series and instance.
  private(set) var uids = ["", "", ""]
  private var classUID = ""

  /// Space that stays for the audit journal and the logins.
  private static let reserveBytes: UInt64 = 512 << 20

  init(isDicom: Bool = true) { self.isDicom = isDicom }

  var fileName: String { "\(uids[2].filter { $0.isASCII && ($0.isNumber || $0 == ".") }).dcm" }

  var reference: DataSet {
    uids[2].isEmpty
      ? DataSet() : DataSet([.referencedClassUID: classUID, .referencedInstanceUID: uids[2]])
  }

  mutating func append(_ piece: ArraySlice<UInt8>, spoolingIn folder: String) async throws {
    defer { sizeBytes += UInt64(piece.count) }
    guard spool != nil || bytes.count + piece.count > ObjectLimits.fileBytes else {
      bytes += piece
      return
    }
    spool = try await blocking { [spool, bytes, sizeBytes] in
      let disk = Runtime.disk
      guard try disk.freeSpaceBytes(folder) > Self.reserveBytes else {
        throw Problem(413, "The web server has no room for this object.")
      }
      let path = "\(folder)/upload-\(Runtime.entropy.bytes(8).hex)"
      let file = try spool ?? disk.open(path, mode: .createNew)
      if spool == nil {
        try disk.remove(path)
        try file.write(bytes, at: 0)
      }
      try file.write(Array(piece), at: sizeBytes)
      return file
    }
  }

  mutating func readUIDs() {
    guard let set = try? DicomObject(prefix: bytes).dataSet else { return }
    uids = [DicomTag.studyUID, .seriesUID, .instanceUID].map {
      String(set.string($0)?.prefix(64) ?? "")
    }
    classUID = String(set.string(.classUID)?.prefix(64) ?? "")
  }

  /// Nil at the end.
  func piece(at offset: UInt64) async throws -> [UInt8]? {
    guard offset < sizeBytes else { return nil }
    guard let spool else { return bytes }
    let piece = try await blocking { try spool.read(at: offset, count: 512 << 10) }
    return piece.isEmpty ? nil : piece
  }
}
