"""Compose the section "Methods" of a report on tables, images or texts, unless the model's workload writes its own.

The paragraph describes the data, the training, the privacy measures and the evaluation, in this order.
"""

from fedjob_operator._report.document import Metrics
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.evaluation import evaluation
from fedjob_operator._report.methods.protection import protection
from fedjob_operator._report.methods.training import training
from fedjob_protocol._tables.summary import Outcome
from fedjob_workloads._tables.paper import data_methods as data
from fedjob_workloads._tables.paper.regression_methods import inference, limitations


def methods_paragraph(results: JobResults, metrics: Metrics) -> str:
    """Return the paragraph; ``metrics`` are those that the report shows."""
    preparation = results.preparation  # how the columns became the model's inputs
    computation = [*training(results), *inference(results), *protection(results)]
    evaluated = evaluation(results, metrics, is_binary=results.is_binary)
    if results.has_examples:  # images or texts
        sentences = [*data.examples(results), *computation, *evaluated]
    elif preparation is None:  # nothing is known about the data
        sentences = [*computation, *evaluated]
    elif results.model.outcome is Outcome.NONE:  # an analysis of tables without a model
        sentences = [*data.tables(results), *data.analysed_rows(results, preparation), *computation]
    else:
        inputs = data.standardised_inputs(results, preparation)
        sentences = [*data.tables(results), *inputs, *computation, *limitations(results), *evaluated]
    return " ".join(sentences)
