import Base
import ClusterClient
import Imaging
import Messages
import Terminal

enum QueryMontage {
  static func render(
    query: Frame, region: PictureRegion?, title: String, answers: [QueryAnswer],
    everyPicture: Bool = false, _ summary: QuerySummary
  ) -> [UInt8] {
    let results = answers.map { answer in
      Montage.Result(
        image: answer.picture, rank: Int(answer.result.rank), note: answer.comparison,
        label: printable(answer.result.tags?.fileName ?? answer.result.imageID.hex))
    }
    let count = Units.count(results.count, "result")
    // The region is given in stored pixels, which may not be square.
    let shown = query.shown
    let marked = region.map {
      Montage.Region(
        x: Int($0.x) * shown.width / query.storedWidth,
        y: Int($0.y) * shown.height / query.storedHeight,
        width: Int($0.width) * shown.width / query.storedWidth,
        height: Int($0.height) * shown.height / query.storedHeight)
    }
    return Montage.render(
      query: shown, region: marked, results: results, title: printable(title),
      subtitle: summary.byCode
        ? "\(count) by hash codes" : count + (everyPicture ? "" : ", one per patient"),
      remarks: [QueryRemarks.note(summary)]
        + QueryRemarks.warnings(summary, of: printable(title)))
  }
}
