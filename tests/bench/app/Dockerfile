FROM localhost/zoo/flask:1
WORKDIR /app
COPY app.py page.txt ./
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "app:app"]
