import Base
import Cases
import Messages
import RPC
import SiteMessages

/// A series with some of its files, in anatomical order.
package struct SeriesFiles: Sendable {
  package let row: CaseSummary
  package private(set) var files: [FileEntry] = []

  /// The most frames of a series that are put into order. A file can claim any number.
  private static let maximumFrames = 100_000

  /// Groups a listing with files by its series.
  fileprivate static func all(in reply: ListSeriesReply) -> [SeriesFiles] {
    var all: [SeriesFiles] = []
    for item in reply.items.compactMap(\.item) {
      switch item {
      case .series(let entry): all.append(SeriesFiles(row: CaseSummary(entry)))
      case .file(let file): if !all.isEmpty { all[all.count - 1].files.append(file) }
      }
    }
    return all
  }

  fileprivate static func all(of files: [(row: CaseSummary, file: FileEntry)]) -> [SeriesFiles] {
    var all: [SeriesFiles] = []
    for (row, file) in files {
      if all.last?.row.id != row.id { all.append(SeriesFiles(row: row)) }
      all[all.count - 1].files.append(file)
    }
    return all
  }

  /// The frames of all files with pictures.
  package var slides: [Slide] {
    let mostOfFile = max(1, Self.maximumFrames / max(1, files.count))
    return files.flatMap { file -> [Slide] in
      guard let id = FileID(file.fileID), let metadata = file.metadata, metadata.width > 0 else {
        return []
      }
      let order =
        metadata.frameGeometry?.order ?? Array(0..<min(Int(max(1, metadata.frames)), mostOfFile))
      return order.map { Slide(file: id, frame: UInt32($0 + 1)) }
    }
  }
}

/// One frame of a stored file.
package struct Slide: Sendable, Hashable {
  package let file: FileID
  /// The number of the frame, counted from 1.
  package let frame: UInt32

  /// The longest sides of JPEG files: for a few pictures, and for the slices of a scan.
  package static let sides: [UInt32] = [2048, 1024]

  package init(file: FileID, frame: UInt32) {
    self.file = file
    self.frame = frame
  }

  /// Returns the request for a JPEG file.
  ///
  /// - Parameter count: the number of pictures in the series. A radiograph needs more pixels than
  ///   the slices of a scan.
  package func request(among count: Int) -> GetFrameRequest {
    GetFrameRequest(
      picture: .id(file.bytes), frameNumber: frame, side: Self.sides[count <= 8 ? 0 : 1],
      quality: 88)
  }
}

extension Export {
  /// Lists the chosen files of some series again. Throws if one is no longer available.
  func series(of page: [Part], at site: Site) async throws -> [SeriesFiles] {
    let (files, missing) = try await Self.files(of: page, at: site.with(purpose: purpose))
    try site.requireCurrent()
    if let id = missing.first {
      throw RPCError(.aborted, "\(id.hex) was removed or withheld during the export")
    }
    let all = SeriesFiles.all(of: files)
    let whole = Set(page.filter { $0.named == nil && !isPseudonymised }.map(\.series))
    for one in all where whole.contains(one.row.id) && one.files.count < one.row.series.files {
      throw RPCError(.aborted, "the series \(one.row.id.hex) was listed without some of its files")
    }
    return all
  }
}

extension ZipStream {
  private static let framesAtOnce = 4

  /// Renders frames into a folder as JPEG files. Returns the path and the header of each, or nil
  /// for a frame that has no picture, such as one of a video.
  func addPictures(_ requests: [GetFrameRequest], in folder: String, from site: Site) async throws
    -> [(path: String, header: FrameReply)?]
  {
    var written: [(path: String, header: FrameReply)?] = []
    let frames = requests.loading(atOnce: Self.framesAtOnce) { try await site.picture($0) }
    for try await (_, frame) in frames {
      try proceed()
      let path = "\(folder)/\(String(10_001 + written.count).dropFirst()).jpg"
      if let frame { try await add(frame.bytes, named: path) }
      written.append(frame.map { (path, $0.header) })
    }
    return written
  }
}

extension Site {
  fileprivate func picture(_ request: GetFrameRequest) async throws -> (
    header: FrameReply, bytes: [UInt8]
  )? {
    do {
      let (call, header) = try await frame(request)
      return (header, try await call.collect(count: header.sizeBytes))
    } catch let error as RPCError where error.meansNoPicture {
      return nil
    }
  }
}

extension RPCError {
  /// Whether the file is there and admitted, and only cannot be drawn.
  fileprivate var meansNoPicture: Bool {
    [.cannotConvert, .noSuchFrame, .noPicture, .undecodablePicture].contains(reason)
  }
}

extension Site {
  /// Returns the present series of a patient, a study or a series, with their files.
  package func seriesFiles(of id: [UInt8]) async throws -> [SeriesFiles] {
    let reply = try await list(ListSeriesRequest(withFiles: true, ids: [id]))
    try requireCurrent()
    return SeriesFiles.all(in: reply)
  }
}
