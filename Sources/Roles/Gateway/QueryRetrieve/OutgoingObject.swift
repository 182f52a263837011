import Base
import Dicom
import DicomNetwork
import RPC
import SiteClient

/// A stored object that a peer has asked for.
struct OutgoingObject: Sendable {
  let id: FileID
  let uid: String
  let stored: Syntax
  let isDamaged: Bool
  private let isConvertible: Bool

  init(_ instance: Instance) {
    id = instance.id
    uid = instance.dicom.instanceUid
    stored = Syntax(instance.dicom.classUid, instance.dicom.transferSyntax)
    isDamaged = !instance.metadata.damage.isEmpty
    isConvertible =
      instance.isConvertible || stored.transferSyntax == TransferSyntax.explicitLittleEndian
  }

  /// The syntaxes in which the object can be sent, the best first.
  var syntaxes: [Syntax] {
    guard DicomUID.isValid(stored.classUID), DicomUID.isValid(stored.transferSyntax) else {
      return []
    }
    let others = isConvertible ? TransferSyntax.littleEndian : []
    return [stored] + others.map { Syntax(stored.classUID, $0) }.filter { $0 != stored }
  }
}

/// The data set of an object on its way from the user's daemon to a peer. Pixels pass in pieces.
struct OutgoingContent {
  private let reader: FileStream
  /// The newly encoded bytes that come first. `unchangedBytes` counts the bytes that follow
  /// unchanged.
  private var start: [UInt8] = []
  private var unchangedBytes: UInt64 = 0
  private var memory: AdmissionPass?

  /// The size limit for attributes that are encoded anew, and for a damaged file that is checked.
  private static let maximumBytes = 16 << 20
  private static let implicit = TransferSyntax.implicitLittleEndian

  /// Reads and checks the start of the object, so that an error is thrown before the peer has got
  /// anything.
  init(_ object: OutgoingObject, in syntax: Syntax, from reader: FileStream, _ gate: AdmissionGate)
    async throws
  {
    self.reader = reader
    guard reader.storedSyntax == object.stored.transferSyntax else {
      throw RPCError(.notStored, "the object was replaced meanwhile")
    }
    let encodes = syntax != object.stored && syntax.transferSyntax == Self.implicit
    if encodes || object.isDamaged {
      memory = try await gate.enter(
        sizeBytes: 3 * min(Int(clamping: reader.leftBytes), Self.maximumBytes))
    }
    if object.isDamaged, reader.leftBytes <= Self.maximumBytes {
      _ = try await DicomObject(reader.peek(Self.maximumBytes), inflatedLimit: Self.maximumBytes)
    }
    if !encodes {
      try await reader.read(dataSetOffset())
      unchangedBytes = reader.leftBytes
    } else if let header = try await reader.header(maximumBytes: Self.maximumBytes) {
      try await reader.read(header.count)
      // The length of the pixels is the last field in both encodings.
      let set = try DicomObject(Array(header.dropLast(4)) + [0, 0, 0, 0]).dataSet
      start =
        set.littleEndian().encoded(transferSyntax: Self.implicit)
      start.replaceSubrange(start.indices.suffix(4), with: header.suffix(4))
      unchangedBytes = UInt64(header.suffix(4).unsigned(bigEndian: false))
      guard unchangedBytes <= reader.leftBytes, unchangedBytes % 2 == 0 else {
        throw DicomError.truncated
      }
    } else {
      try await reader.read(dataSetOffset())
    }
    guard reader.leftBytes - unchangedBytes <= Self.maximumBytes else { throw DicomError.tooLarge }
    guard reader.leftBytes > 0 || !start.isEmpty else { throw DicomError.truncated }
    // Release the memory early, because sending the pixels of a large object may take an hour.
    let heldBytes = start.count + Int(reader.leftBytes - unchangedBytes)
    if heldBytes < 1_000_000 { memory = nil }
  }

  private func dataSetOffset() async throws -> Int {
    // Most file headers are short, and parsing more would take time.
    let short = try await reader.peek(1024)
    if let offset = try? DicomObject(prefix: short).dataSetOffset, offset + 12 < short.count {
      return offset
    }
    return try await DicomObject(prefix: reader.peek(1 << 20)).dataSetOffset
  }

  func send(to peer: Association) async throws {
    defer { memory?.leave() }
    if !start.isEmpty { try await peer.send(data: start, isLast: reader.leftBytes == 0) }
    try await reader.copy(unchangedBytes) {
      // A deflated data set may have an odd length, which fragments must not have.
      var piece = $0
      if !piece.count.isMultiple(of: 2) { piece.append(0) }
      try await peer.send(data: piece, isLast: reader.leftBytes == 0)
    }
    guard reader.leftBytes > 0 else { return }
    let tail = try await reader.read(Int(reader.leftBytes))[...]
    var rest = DataSet()
    do { rest = try DataSet(tail, transferSyntax: TransferSyntax.explicitLittleEndian) } catch {
      // Some files have junk after their pixels.
      if start.isEmpty { throw error }
    }
    try await peer.send(data: rest.littleEndian().encoded(transferSyntax: Self.implicit))
  }
}

extension TransferSyntax {
  /// The syntaxes that the gateway writes, the better one first.
  static let littleEndian = [explicitLittleEndian, implicitLittleEndian]
}
