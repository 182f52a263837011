import ClusterClient
import ImagePipeline
import Imaging
import Messages
import Terminal

/// Draws the previews that the user's daemon has sent, so the command line decodes no file.
enum QueryMontage {
  static func render(
    _ name: String, _ header: QueryImagesHeader, _ summary: QuerySummary, _ answers: [QueryAnswer]
  ) throws -> [UInt8] {
    guard let picture = ShownImage(summary.preview), let tags = summary.query else {
      throw CommandFailure(.internalError, "the user's daemon sent no picture of the query")
    }
    let results = answers.map { answer in
      Montage.Result(
        image: ShownImage(answer.result.preview), rank: Int(answer.result.rank),
        note: answer.comparison,
        lines: lines(
          answer.tags, answer.labels, slice: answer.slice, files: answer.result.series?.files ?? 1))
    }
    // The region is in pixels of the whole picture.
    func scaled(_ length: UInt32) -> Int { Int(length) * picture.width / max(1, Int(tags.width)) }
    let region = header.region.map {
      Montage.Region(
        x: scaled($0.x), y: scaled($0.y), width: scaled($0.width), height: scaled($0.height))
    }
    let count = Units.count(results.count, "result")
    return Montage.render(
      query: picture, lines: lines(tags, tags.labels), region: region, results: results,
      title: printable(name),
      subtitle: summary.byCode
        ? "\(count) by hash codes" : count + (header.everySeries ? "" : ", one per patient"),
      remarks: QueryRemarks.note(summary).split(separator: "\n").map(String.init)
        + [QueryRemarks.ownKind(summary)].compactMap { $0 }
        + QueryRemarks.warnings(summary, of: printable(name)))
  }

  private static func lines(
    _ tags: ImageTags, _ labels: [Label], slice: String = "", files: UInt64 = 1
  ) -> [String] {
    let kind = ImageLine.kind(tags) + (slice.isEmpty ? "" : ", slice \(slice)")
    let pairs =
      labels.filter { $0.key == Label.diagnosis }.map(\.value)
      + [labels.filter { $0.key != Label.diagnosis }.text]
    return [
      kind, ImageLine.patient(tags), ImageLine.description(tags, files: files),
      pairs.joined(separator: " "),
    ]
    .filter { !$0.isEmpty }.map { printable(cutAtEnd($0, to: 64)) }
  }
}

extension ShownImage {
  /// Nil unless the samples fit the size.
  fileprivate init?(_ preview: Preview?) {
    guard let preview, (1...4096).contains(preview.width), (1...4096).contains(preview.height),
      case (let width, let height) = (Int(preview.width), Int(preview.height)),
      let channels = [1, 3].first(where: { $0 * width * height == preview.samples.count })
    else { return nil }
    self.init(
      width: width, height: height, channels: channels, bitsPerSample: 8,
      samples: preview.samples.map(UInt16.init))
  }
}
