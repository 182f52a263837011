import Base
import Processes
import RPC

/// The weights of the text detector (docs/use/review.md#the-check-of-pixels). Daemons only hold
/// these files; the confined process `sfmedir-detector` runs them.
public struct TextDetector: Sendable {
  /// The names of the ONNX files of PP-OCR's detector and recognizer in their folder.
  public static let fileNames = ["ch_PP-OCRv4_det_infer.onnx", "ch_PP-OCRv4_rec_infer.onnx"]
  public static let maximumFileBytes = 128 << 20
  /// The folder in which the Debian package has the weights.
  public static var packagedFolder: String {
    "\(ChildProcess.programFolder.parentFolder)/share/sfmedir/models/text-detector"
  }

  /// The version of the method and of the weights. Findings of another version are outdated.
  public let version: String
  let files: [[UInt8]]

  /// Reads the weights from a folder. Blocks on the disk.
  public init(folder: String) throws {
    do {
      self.init(
        files: try Self.fileNames.map {
          try Runtime.disk.read("\(folder)/\($0)", maximumBytes: Self.maximumFileBytes)
        })
    } catch {
      throw RPCError(
        .noModel,
        "cannot read the text detector: \(error); 'sfmedir admin model fetch --text-detector'"
          + " gets it")
    }
  }

  package init(files: [[UInt8]]) {
    self.files = files
    version = "\(PixelCheck.method)-\(sha256(files.flatMap { sha256($0) }).hex.prefix(16))"
  }

  /// Whether a folder has a file of the detector. Blocks on the disk.
  public static func exists(in folder: String) -> Bool {
    fileNames.contains { Runtime.disk.exists("\(folder)/\($0)") }
  }

  /// Throws unless the installed `sfmedir-detector` confines itself, and finds the text of a sample
  /// with these weights. Blocks.
  public func check() throws {
    let program = ReaderPool.detectorProgram(beside: ReaderPool.installedProgram)
    do {
      try ReaderProcess(program: program, stallSeconds: ReaderPool.Limits().stalled).load(self)
    } catch {
      throw error as? RPCError ?? ReaderProcess.unusable("\(program) ends with these weights")
    }
  }
}
