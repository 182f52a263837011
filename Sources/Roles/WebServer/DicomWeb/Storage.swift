import Base
import Cases
import Dicom
import DicomWeb
import Enrollment
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// An upload by STOW-RS (PS3.18, section 10.5). Each object is stored when it has arrived whole.
struct Storage {
  private let context: RequestContext
  private let owner: Upload<PartName>
  /// The header with the collection and the command of all parts.
  private let common: StoreHeader
  private let results = Locked(StorageResults())

  private static let type = "application/dicom"
  private static let maximumParts = 100_000

  static func run(_ context: RequestContext) async throws -> HTTPResponse {
    let parameters = try context.supportedParameters(["collection", "command", "accept"])
    let command = try parameters.command()
    let common = StoreHeader(
      collection: try parameters.text("collection") ?? "", onlyIntact: true, command: command.bytes)
    let answers = [RequestContext.json, "application/json", DicomXML.mediaType, "application/xml"]
    guard let answer = context.accepted.compactMap({ answers.first(where: $0.includes) }).first
    else {
      throw Problem(
        406, "The answer exists only as \(RequestContext.json) and \(DicomXML.mediaType).")
    }
    let content = MediaType(context.request.fields["content-type"] ?? "")
    guard content.name == "multipart/related", content.part?.includes(type) == true else {
      throw Problem(415, "The body must be multipart/related; type=\"\(type)\".")
    }
    guard let reader = MultipartReader(boundary: content.parameters["boundary"] ?? "") else {
      throw Problem(400, "The field Content-Type has no boundary.")
    }
    let size = context.request.body.sizeBytes ?? .max
    let memory = try await context.web.files.enter(
      sizeBytes: Int(min(size, UInt64(3 * Part.memoryBytes))),
      for: context.site.person)
    defer { memory.leave() }
    let storage = Storage(context: context, owner: try await context.site.upload(), common: common)
    var response = try await storage.store(with: reader).response(
      to: context, inXML: answer.hasSuffix("xml"))
    response.fields["Command-Id"] = "\(command)"
    return response
  }

  private func store(with reader: MultipartReader) async throws -> StorageResults {
    var problem: Problem?
    do {
      try await owner.run {
        try await receive(with: reader)
      } answered: { [results] part, reply in
        if reply.innerPath.isEmpty { results.withLock { $0.add(reply, for: part) } }
      }
    } catch let defect as MultipartReader.Defect {
      problem = Problem(400, "The multipart body is broken: \(defect.rule).")
    } catch { problem = Problem(error) }
    var results = results.withLock { $0 }
    guard let problem else { return results }
    // The parts that were not read have no item, so after an outage the client must send all again.
    guard problem.status == 400, !results.stored.isEmpty, owner.unanswered.isEmpty else {
      throw problem
    }
    results.fail(PartName(number: .max), .cannotUnderstand, problem.detail)
    return results
  }

  private func receive(with reader: MultipartReader) async throws {
    var reader = reader
    var part = Part()
    var count = 0
    while let piece = try await context.request.body.next() {
      reader.add(piece)
      while let event = try reader.next() {
        switch event {
        case .start(let type):
          count += 1
          guard count <= Self.maximumParts else {
            throw MultipartReader.Defect(rule: "it has more than \(Self.maximumParts) parts")
          }
          part = Part(isDicom: type?.name ?? Self.type == Self.type)
        case .bytes(let bytes): try await part.append(bytes, spoolingIn: context.web.stateDirectory)
        case .end: try await send(exchange(&part, with: Part()), number: count)
        }
      }
    }
    try reader.finish()
    guard count > 0 else { throw MultipartReader.Defect(rule: "it has no part") }
  }

  private func send(_ part: Part, number: Int) async throws {
    try context.requireLogin()
    let name = part.name(number: number)
    guard part.isDicom, !name.uids.contains("") else {
      return results.withLock {
        $0.fail(name, .cannotUnderstand, "The part is no DICOM object with all its UIDs.")
      }
    }
    guard context.names.first ?? name.uids[0] == name.uids[0] else {
      return results.withLock {
        $0.fail(name, .processing, "The object belongs to another study than the URL names.")
      }
    }
    var header = common
    header.fileName = name.fileName
    header.fileBytes = part.sizeBytes
    var offset: UInt64 = 0
    try await owner.send(name, header) { limit in
      let piece = try await part.read(at: offset, limit: limit)
      offset += UInt64(piece.count)
      return piece
    }
  }
}

/// The outcomes of the parts of a request.
private struct StorageResults {
  private(set) var stored: [PartName] = []
  private var failed: [(part: PartName, failure: Failure, reason: String)] = []
  /// The last problem that more attempts may overcome, or that the person has with all objects.
  private var refusal: Problem?

  /// The failure reasons of PS3.18, table I.2-2.
  enum Failure: Int {
    case processing = 0x0110
    case duplicate = 0x0111
    case outOfResources = 0xA700
    case cannotUnderstand = 0xC000
  }

  mutating func add(_ reply: StoreReply, for part: PartName) {
    let error: RPCError
    switch reply.verdict {
    case .stored, .alreadyStored: return stored.append(part)
    case .dropped(let why): return fail(part, .processing, "Dropped: \(why).")
    case .unpacked: return fail(part, .cannotUnderstand, "The part is no DICOM object.")
    case .noPicture(let cause), .failed(let cause): error = cause
    }
    let problem = Problem(error)
    if problem.endsRequest { refusal = problem }
    let failure: Failure =
      switch problem.reason {
      case .damagedObject, .noPicture, .undecodablePicture: .cannotUnderstand
      case .instanceConflict, .lossyCorrection: .duplicate
      default:
        problem.endsRequest || problem.reason == .quotaExceeded ? .outOfResources : .processing
      }
    fail(part, failure, problem.detail)
  }

  mutating func fail(_ part: PartName, _ failure: Failure, _ reason: String) {
    failed.append((part, failure, reason))
  }

  func response(to context: RequestContext, inXML: Bool) throws(Problem) -> HTTPResponse {
    if stored.isEmpty, let refusal { throw refusal }
    let stored = stored.sorted { $0.number < $1.number }.map { part in
      var item = part.reference
      item.set(.retrieveURL, context.url(of: part.uids))
      return item
    }
    let failed = failed.sorted { $0.part.number < $1.part.number }.map { part, failure, reason in
      var item = part.reference
      item.set(.failureReason, failure.rawValue)
      item.set(DicomTag(0x0040, 0xA160, .ut), reason)
      return item
    }
    var set = DataSet([.retrieveURL: context.names.isEmpty ? "" : context.url(of: context.names)])
    let isNamed: (DataSet) -> Bool = { $0.string(.referencedInstanceUID) != nil }
    let lists = [
      DicomTag.referencedInstances: stored, .failedInstances: failed.filter(isNamed),
      DicomTag(0x0008, 0x119A, .sq): failed.filter { !isNamed($0) },
    ]
    for (tag, items) in lists where !items.isEmpty { set.set(tag, items: items) }
    return HTTPResponse(
      status: failed.isEmpty ? 200 : stored.isEmpty ? 409 : 202,
      type: inXML ? DicomXML.mediaType : RequestContext.json,
      text: inXML ? DicomXML.document(set) : DicomJSON().object(set).line)
  }
}

/// An object of the request. The owner needs its size first, so a large one waits in a file
/// without a name.
private struct Part {
  var isDicom = true
  /// The bytes of the object or, if it is spooled, only its first bytes.
  private(set) var bytes: [UInt8] = []
  private(set) var spool: (any DiskFile)?
  private(set) var sizeBytes: UInt64 = 0

  /// The size of the largest part in memory. A larger part waits in a file.
  static let memoryBytes = 4 << 20

  /// The disk space that stays free for the audit journal and the logins.
  private static let reserveBytes: UInt64 = 512 << 20

  init(isDicom: Bool = true) { self.isDicom = isDicom }

  mutating func append(_ piece: ArraySlice<UInt8>, spoolingIn folder: String) async throws {
    defer { sizeBytes += UInt64(piece.count) }
    guard spool != nil || bytes.count + piece.count > Self.memoryBytes else {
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

  /// Returns the name of the part. It has no UIDs unless the owner will read the part as DICOM, and
  /// not as an archive.
  func name(number: Int) -> PartName {
    let start = Array(bytes.prefix(FolderRule.startBytes))
    guard FolderRule.verdict(name: "", start: start, isOnMedium: true) == .store,
      let set = try? DicomObject(prefix: bytes).dataSet
    else { return PartName(number: number) }
    func uid(_ tag: DicomTag) -> String { set.string(tag) ?? "" }
    return PartName(
      number: number, uids: [.studyUID, .seriesUID, .instanceUID].map(uid), classUID: uid(.classUID)
    )
  }

  func read(at offset: UInt64, limit: Int) async throws -> [UInt8] {
    guard let spool else { return Array(bytes[Int(offset)...].prefix(limit)) }
    return try await blocking { try spool.read(at: offset, count: limit) }
  }
}

/// Names a part in the answer.
private struct PartName {
  /// The position of the part in the request.
  let number: Int
  /// The UIDs of study, series and instance.
  var uids = ["", "", ""]
  var classUID = ""

  var fileName: String {
    uids[2].filter { $0.isASCII && ($0.isNumber || $0 == ".") }.prefix(64) + ".dcm"
  }

  var reference: DataSet {
    uids[2].isEmpty
      ? DataSet() : DataSet([.referencedClassUID: classUID, .referencedInstanceUID: uids[2]])
  }
}
