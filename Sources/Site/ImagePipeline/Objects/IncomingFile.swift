import Base
import Cases
import Dicom
import Messages
import PictureReading
import Similarity

/// An uploaded file that has arrived at an owner's daemon, and is not yet analysed.
public struct IncomingFile: Sendable {
  /// The file's bytes, or only the first stripe of a spooled file.
  let bytes: [UInt8]
  let spooled: SpooledFile?
  /// Whether the file is deflated DICOM. Preparing it then inflates it, which may take seconds even
  /// if the file is small.
  public let isDeflated: Bool
  /// The name without folders. It may be empty.
  let fileName: String
  let labels: [Label]
  private let mayBeSlice: Bool

  /// Creates an uploaded file from bytes in memory. Throws ``PipelineError/unusableLabels(_:)`` if
  /// its name or labels are invalid.
  ///
  /// - Parameter path: the name or path of the file. Only the last component is stored.
  public init(bytes: [UInt8], path: String, labels: [Label]) throws(PipelineError) {
    try self.init(bytes, nil, path: path, labels: labels)
  }

  public init(_ spooled: SpooledFile, path: String, labels: [Label]) throws(PipelineError) {
    try self.init(spooled.firstStripe, spooled, path: path, labels: labels)
  }

  private init(_ bytes: [UInt8], _ spooled: SpooledFile?, path: String, labels: [Label])
    throws(PipelineError)
  {
    do { fileName = try FileName.last(in: path) } catch {
      throw PipelineError.unusableLabels(error.message)
    }
    try labels.checkInPipeline()
    self.labels = labels.filter { !$0.value.isEmpty }.map { Label(key: $0.key, value: $0.value) }
    do { try self.labels.checkAsChange() } catch { throw .unusableLabels(error.description) }
    self.bytes = bytes
    self.spooled = spooled
    let object = try? DicomObject(prefix: bytes)
    isDeflated = object?.transferSyntax == TransferSyntax.deflated
    mayBeSlice = object != nil && spooled == nil && !isDeflated && bytes.count <= 3 << 20
  }

  public var file: PlainFile { spooled.map { .large($0.file) } ?? .whole(bytes) }

  /// Returns the job with which a confined reader, the sandboxed process that decodes files,
  /// analyses this upload. ``PreparedFile`` needs the job's result.
  ///
  /// The job also computes hash codes with `model`, so that the file is decoded only once. The
  /// exception is a DICOM file of at most 3 MiB that is not deflated: it is probably one slice of a
  /// series, and most slices never get a hash code.
  public func job(with model: HashModel) -> ReadJob {
    mayBeSlice ? ReadJob(.indexed) : ReadJob(.indexed, model: model)
  }
}
