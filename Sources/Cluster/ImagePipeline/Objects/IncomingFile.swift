import Base
import Dicom
import Messages
import PictureReading
import Similarity

/// A file that has arrived at an owner.
public struct IncomingFile: Sendable {
  /// A spooled file has only its first stripe here.
  let bytes: [UInt8]
  let spooled: SpooledFile?
  /// SHA-256 of the file.
  public let digest: [UInt8]
  /// Whether preparing it inflates the file. That may take seconds even if the file is small.
  public let isDeflated: Bool
  /// The name without folders. It may be empty.
  let fileName: String
  let labels: [Label]
  private let mayBeSlice: Bool

  /// Throws ``PipelineError/unusableLabels(_:)``.
  ///
  /// - Parameter path: name or path of the file. Only the last component is stored.
  public init(bytes: [UInt8], path: String, labels: [Label]) throws(PipelineError) {
    try self.init(bytes, nil, path: path, labels: labels)
  }

  public init(_ spooled: SpooledFile, path: String, labels: [Label]) throws(PipelineError) {
    try self.init(spooled.firstStripe, spooled, path: path, labels: labels)
  }

  private init(_ bytes: [UInt8], _ spooled: SpooledFile?, path: String, labels: [Label])
    throws(PipelineError)
  {
    fileName = try FileName.last(in: path)
    try labels.check()
    self.labels = labels.filter { !$0.value.isEmpty }.map { Label(key: $0.key, value: $0.value) }
    self.bytes = bytes
    self.spooled = spooled
    digest = spooled?.file.digest ?? sha256(bytes)
    let object = try? DicomObject(prefix: bytes)
    isDeflated = object?.transferSyntax == TransferSyntax.deflated
    mayBeSlice = object != nil && spooled == nil && !isDeflated && bytes.count <= 3 << 20
  }

  public var file: PlainFile { spooled.map { .large($0.file) } ?? .whole(bytes) }

  /// What a reader must find out for ``PreparedFile``. Most slices never need the network, so it
  /// runs later for them. Other files are decoded only once.
  public func job(with model: HashModel) -> ReadJob {
    mayBeSlice ? ReadJob(.indexed) : ReadJob(.indexed, model: model)
  }
}
