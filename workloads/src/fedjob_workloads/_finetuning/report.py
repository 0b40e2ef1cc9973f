"""Add the base and the training settings of a fine-tuned model to its report.

The tables of classes and the metrics by round are in the common report, since other trainings have them too. The
operator and the command line load `REPORT`.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from typing_extensions import override

from fedjob_operator._api.types import dump
from fedjob_operator._report.csv_lines import Line, field_lines, measure_lines
from fedjob_operator._report.document import FineTuning, Report
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.evaluation import evaluation
from fedjob_operator._report.methods.phrases import title
from fedjob_operator._report.methods.protection import protection
from fedjob_operator._report.methods.training import training
from fedjob_operator._report.redaction import base_name, shown_strategy
from fedjob_operator._report.settings import flattened, with_group_amounts
from fedjob_operator._report.templating import templates
from fedjob_operator._report.workload import CsvSection, Page
from fedjob_protocol._registry.builtin import PretrainedParameters
from fedjob_workloads._finetuning.rules import pretrained_settings
from fedjob_workloads._tables.paper import data_methods as data
from fedjob_workloads._tables.report import TableReport


class FineTuningReport(TableReport):
    """The content and the formats of a fine-tuned model's report."""

    @override
    def completed(self, report: Report, results: JobResults) -> Report:
        """Add the title, the base, the settings and the paragraph on methods to the common report."""
        parameters = pretrained_settings(results.job)
        if parameters is None:  # some group has a custom trainer
            return super().completed(report, results)
        tuning = FineTuning(
            base=base_name(parameters.base),
            revision=parameters.revision,
            digest=parameters.digest,
            settings=_settings(results, parameters),
        )
        definitions = _definitions(results, report.metrics.overall)
        sentences = [
            *data.examples(results),
            *_base_sentences(tuning, parameters, has_classes=bool(results.classes)),
            *training(results),
            *protection(results),
            *evaluation(results, report.metrics, is_binary=results.is_binary, definitions=definitions),
        ]
        fields = {"title": title(results), "methods": " ".join(sentences), "fine_tuning": tuning}
        return report.model_copy(update=fields)

    @override
    def has_completed(self, report: Report) -> bool:
        return report.fine_tuning is not None

    @override
    def page(self, report: Report) -> Page:
        return Page(templates(__package__).get_template("fine_tuning.html"), {})

    @override
    def csv_lines(self, report: Report) -> Mapping[CsvSection, Iterable[Line]]:
        assert report.fine_tuning is not None
        base = field_lines(report.fine_tuning, "fineTuning", report.job)
        own = {
            name: value for name, value in report.fine_tuning.settings.items() if name not in (report.settings or {})
        }
        settings = measure_lines(own, "settings", report.job)
        return {"history": [*base, *settings]}


def _settings(results: JobResults, parameters: PretrainedParameters) -> dict[str, Any]:
    spec = results.job.spec
    settings = {name: value for name, value in dump(parameters).items() if name not in ("base", "revision", "digest")}
    of_training = spec.training.model_dump(mode="json", by_alias=True, exclude_none=True)
    settings |= with_group_amounts(results, {name: value for name, value in of_training.items() if value})
    settings |= {"strategy": shown_strategy(spec), "seed": spec.seed}
    return dict(flattened(settings))


def _base_sentences(tuning: FineTuning, parameters: PretrainedParameters, *, has_classes: bool) -> Iterator[str]:
    revision = f" at revision {tuning.revision}" if tuning.revision else ""
    yield f"The base was {tuning.base}{revision}."
    if parameters.lora:
        head = " and the classification head" if has_classes else ""
        yield f"LoRA adapters of rank {parameters.lora.rank}{head} were trained; the base's weights stayed frozen."
        if parameters.lora.base_type:
            yield f"The base was kept in {parameters.lora.base_type}."
    elif tuning.settings.get("frozenEmbeddings"):
        yield "All of its weights were trained, except for the embeddings of the tokens."
    else:
        yield "All of its weights were trained."
    if parameters.adapt_rate:
        yield "The learning rate was multiplied by a factor for the base's architecture."


def _definitions(results: JobResults, metrics: Mapping[str, float]) -> Iterator[str]:
    if results.model.generates_text:
        yield "Loss and accuracy are those of the next token."
    if "truncated" in metrics:
        yield "The metric truncated is the share of texts that were cut to the model's length."


REPORT: Final = FineTuningReport()
